package version

import (
	"cmp"
	"runtime/debug"
	"testing"
)

func TestVersionAndCommit(t *testing.T) {
	const (
		hash = "6396cf5d66abfa79f89a377957a73e1c361a6f39"
		sum  = "h1:checksum"
	)
	checkout := func(modified string) []debug.BuildSetting {
		return []debug.BuildSetting{{Key: "vcs.revision", Value: hash}, {Key: "vcs.modified", Value: modified}}
	}
	for _, tc := range []struct {
		name, version, sum string
		replace            *debug.Module
		settings           []debug.BuildSetting
		want               string
	}{
		{name: "no build information", want: "unknown"},
		{name: "source without git", version: "(devel)", want: "unknown"},
		{name: "checkout", version: "v0.0.0-20261226094029-6396cf5d66ab", settings: checkout("false"), want: hash},
		{name: "checkout of a tag", version: "v0.1.0", settings: checkout("false"), want: hash},
		{name: "modified checkout", version: "v0.1.0+dirty", settings: checkout("true"), want: hash + "+"},
		{name: "modified checkout without commits", version: "(devel)", settings: checkout("true")[1:], want: "unknown"},
		{name: "go install before the first tag", version: "v0.0.0-20261226094029-6396cf5d66ab", sum: sum, want: hash[:12]},
		{name: "go install after a release", version: "v0.1.1-0.20261226094029-6396cf5d66ab", sum: sum, want: hash[:12]},
		{name: "go install after a pre-release", version: "v0.1.0-rc.1.0.20261226094029-6396cf5d66ab", sum: sum, want: hash[:12]},
		{name: "go install of a release", version: "v0.1.0", sum: sum, want: "refs/tags/v0.1.0"},
		{name: "go install of a pre-release", version: "v0.1.0-rc.1", sum: sum, want: "refs/tags/v0.1.0-rc.1"},
		{name: "tag that resembles a hash", version: "v0.1.0-6396cf5d66ab", sum: sum, want: "refs/tags/v0.1.0-6396cf5d66ab"},
		{name: "vendored module", version: "v0.1.0", want: "unknown"},
		{name: "replaced module", version: "v0.1.0", replace: &debug.Module{Path: "example.com/fork", Version: "v0.2.0", Sum: sum}, want: "unknown"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			got := describe(&debug.BuildInfo{Main: debug.Module{Version: tc.version, Sum: tc.sum, Replace: tc.replace}, Settings: tc.settings})
			if version := cmp.Or(tc.version, "(devel)"); got.Version != version || got.Commit != tc.want {
				t.Errorf("version %q, commit %q; want %q, %q", got.Version, got.Commit, version, tc.want)
			}
		})
	}
}

func TestIsRelease(t *testing.T) {
	for _, tt := range []struct {
		name, version, sum, builtBy string
		want                        bool
	}{
		{"make dist of a tag", "v0.1.0", "", "dist", true},
		{"make dist of a release candidate", "v1.0.0-rc.1", "", "dist", true},
		{"go install of a tag", "v0.1.0", "h1:x", "", true},
		{"make build of a tag", "v0.1.0", "", "", false},
		{"make dist of a modified tag", "v0.1.0+dirty", "", "dist", false},
		{"make dist of an untagged commit", "v0.1.1-0.20261227000347-643aa9d4c23c", "", "dist", false},
		{"go install of an untagged commit", "v0.0.0-20261227000347-643aa9d4c23c", "h1:x", "", false},
		{"no git history", "(devel)", "", "dist", false},
	} {
		if got := isRelease(debug.Module{Version: tt.version, Sum: tt.sum}, tt.builtBy); got != tt.want {
			t.Errorf("%s: got %t, want %t", tt.name, got, tt.want)
		}
	}
}
