# See docs/releasing.md.
name: CI

on:
  pull_request:
  push:
    branches: [main]
    # The tags that both `userdata lock` and `go install` accept. Go requires a new
    # module path from v2 on.
    tags:
      - "v[01].[0-9]+.[0-9]+"
      - "v[01].[0-9]+.[0-9]+-[a-z]+.[0-9]+"

permissions: {}

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    permissions:
      contents: read
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          fetch-depth: 0 # compatibility tests build earlier releases from the history
          persist-credentials: false
      - run: .github/in-debian.sh .ci/run

  # Runs without a tag too, so that broken packaging shows before a release.
  dist:
    runs-on: ubuntu-24.04
    timeout-minutes: 45
    permissions:
      contents: read
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          fetch-depth: 0 # the version comes from the tags
          persist-credentials: false
      - run: .github/in-debian.sh make dist check-packages
      - name: Check that the programs report the tag and its commit
        if: github.ref_type == 'tag'
        run: |
          commit=$(git rev-parse HEAD)
          for program in bootstrap userdata; do
            "dist/${program}_linux_amd64" version -o json |
              jq --exit-status --arg tag "$GITHUB_REF_NAME" --arg commit "$commit" '., .version == $tag and .commit == $commit'
          done
      - uses: actions/upload-artifact@bbbca2ddaa5d8feaa63e36b76fdaad77386f024f # v7.0.0
        if: github.ref_type == 'tag'
        with:
          name: dist
          path: dist/
          if-no-files-found: error
          retention-days: 7

  # The only job that can write to the repository. It runs none of the repository's code.
  publish:
    if: github.ref_type == 'tag'
    needs: [test, dist]
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@3e5f45b2cfb9172054b4087a40e8e0b5a5461e7c # v8.0.1
        with:
          name: dist
      - run: sha256sum --check --strict SHA256SUMS
      - name: Publish the release
        env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
          PRERELEASE: ${{ contains(github.ref_name, '-') }}
        run: gh release create "$GITHUB_REF_NAME" --verify-tag --generate-notes --prerelease="$PRERELEASE" ./*
