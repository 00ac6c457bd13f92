package userdata

import (
	"bytes"
	"errors"
	"fmt"
	"os/exec"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"gopkg.in/yaml.v3"
)

// cloudConfigs names the texts 1.yaml, 2.yaml and so on, and adds the header.
func cloudConfigs(texts ...string) (files []CloudConfigFile) {
	for i, text := range texts {
		files = append(files, CloudConfigFile{fmt.Sprintf("%d.yaml", i+1), []byte(cloudConfigHeader + text)})
	}
	return files
}

func TestWithMerges(t *testing.T) {
	base := contentsWithKey(t)
	c, err := base.With(cloudConfigs(
		"packages: &p [vim]\nruncmd: [first]\nntp: {enabled: true, servers: [a]}\nmanage_etc_hosts: false\nbootcmd:\n",
		"",
		"packages: &p [jq]\r\nruncmd:\r\n  - [second, x]\r\nntp: {enabled: true, servers: *p}\r\nbootcmd: [early]\r\nssh_authorized_keys: [other]\r\nwrite_files: [{path: /etc/motd}]\r\n",
	)...)
	if err != nil {
		t.Fatal(err)
	}
	renderASCII(t, c, MIME)
	var got, want map[string]any
	if err := errors.Join(yaml.Unmarshal(renderASCII(t, c, CloudConfig), &got), yaml.Unmarshal(renderASCII(t, base, CloudConfig), &want)); err != nil {
		t.Fatal(err)
	}
	want["packages"], want["bootcmd"], want["manage_etc_hosts"] = []any{"vim", "jq"}, []any{"early"}, false
	want["ntp"] = map[string]any{"enabled": true, "servers": []any{"a", "jq"}}
	want["ssh_authorized_keys"] = []any{awkwardKey, "other"}
	want["runcmd"] = append([]any{"first", []any{"second", "x"}}, want["runcmd"].([]any)...)
	want["write_files"] = append(want["write_files"].([]any), map[string]any{"path": "/etc/motd"})
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("(-want +got):\n%s", diff)
	}
}

// TestWithKeepsMeaning reads the input and the output with cloud-init's YAML 1.1 parser.
func TestWithKeepsMeaning(t *testing.T) {
	if exec.Command("/usr/bin/python3", "-c", "import cloudinit").Run() != nil {
		t.Skip("cloud-init is not installed")
	}
	files := cloudConfigs(`site:
  scalars: [yes, "yes", off, 0644, '0644', 12:30, 1_000, 2001-01-01, ~, "", !!str 5, !!binary aGk=, naïve, "🔑", image_url=x]
  empty: {a: , b: [], c: {}}
  base: &base {owner: root} # comment
  merged: {<<: *base, path: /x}
  clé: |
    # not a comment

    	tab and trailing space 
  folded: >
    one
    two

      indented
  stripped: |-
    5
  kept: |+
    text

  indented: |2
      first
    second
  unicode: |
    Grüße \n
`)
	c, err := contentsWithKey(t).With(files...)
	if err != nil {
		t.Fatal(err)
	}
	read := func(data []byte) string {
		cmd := exec.Command("/usr/bin/python3", "-c", "import sys; from cloudinit import safeyaml; print(ascii(safeyaml.load(sys.stdin.buffer.read())['site']))")
		cmd.Stdin = bytes.NewReader(data)
		out, err := cmd.CombinedOutput()
		if err != nil {
			t.Fatalf("%v\n%s", err, out)
		}
		return string(out)
	}
	if diff := cmp.Diff(read(files[0].Data), read(renderASCII(t, c, CloudConfig))); diff != "" {
		t.Errorf("(-input +output):\n%s", diff)
	}
}

func TestWithRejects(t *testing.T) {
	for want, files := range map[string][]CloudConfigFile{
		"run.sh:1: the first line must be #cloud-config":        {{"run.sh", []byte("#!/bin/sh\n")}},
		"1.yaml: yaml: line 3":                                  cloudConfigs("a: b\nc: d: e\n"),
		"1.yaml:2: a cloud-config must be a mapping":            cloudConfigs("- a\n"),
		"1.yaml:3: cloud-init only reads one YAML document":     cloudConfigs("a: b\n---\nc: d\n"),
		`1.yaml:3: duplicate key "runcmd"`:                      cloudConfigs("runcmd: [a]\nruncmd: [b]\n"),
		"1.yaml:2: runcmd must be a list":                       cloudConfigs("runcmd: reboot\n"),
		"1.yaml: line 2: the nesting exceeds":                   cloudConfigs("a: &a [*a]\n"),
		"1.yaml:2: a merge key":                                 cloudConfigs("<<: {runcmd: [a]}\n"),
		"1.yaml:2: autoinstall cannot be merged":                cloudConfigs("autoinstall: {version: 1}\n"),
		"1.yaml:2: the users list omits the default user":       cloudConfigs("users: [{name: anna}]\n"),
		"1.yaml:2: each element of write_files":                 cloudConfigs("write_files: [/etc/motd]\n"),
		`2.yaml:3: "a.b" has a different value in 1.yaml:2`:     cloudConfigs("a: {b: 1}\n", "a:\n  b: 2\n"),
		`1.yaml:2: write_files path "/etc/muster" conflicts`:    cloudConfigs("write_files: [{path: /etc/muster}]\n"),
		`2.yaml:3: write_files path "etc//muster/cluster.yaml"`: cloudConfigs("write_files: [{path: /a}]\n", "write_files:\n- path: etc//muster/cluster.yaml\n"),
	} {
		if _, err := contentsWithKey(t).With(files...); err == nil || !strings.HasPrefix(err.Error(), want) {
			t.Errorf("got %v, want %s", err, want)
		}
	}
}

func TestWithFormatsAndSize(t *testing.T) {
	c, err := contentsWithKey(t).With(cloudConfigs("users: [default, {name: anna}]\nfinal_message: " + strings.Repeat("x", Limit) + "\n")...)
	if err != nil {
		t.Fatal(err)
	}
	for format, want := range map[Format]string{CloudConfig: "largest parts in bytes: 1.yaml", Script: "cannot include a cloud-config", Ignition: "cannot include a cloud-config"} {
		if _, err := c.Render(Options{Format: format}); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %s", format, err, want)
		}
	}
}
