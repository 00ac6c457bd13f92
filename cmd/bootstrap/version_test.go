package main

import (
	"encoding/json"
	"strings"
	"testing"
	"time"

	"github.com/mustermetal/muster/pkg/cli"
	"github.com/mustermetal/muster/pkg/member"
	"github.com/mustermetal/muster/pkg/version"
)

func TestVersion(t *testing.T) {
	for _, args := range [][]string{{"version"}, {"--version"}, {"-version"}} {
		if code, out, stderr := bootstrapRun(t, args...); code != 0 || stderr != "" || !strings.HasPrefix(out, "bootstrap ") || !strings.Contains(out, "\nreads muster/v1alpha1; Kubernetes v1.") {
			t.Errorf("%v: %d %q %q", args, code, out, stderr)
		}
	}
	code, out, _ := bootstrapRun(t, "--version", "-o", "json")
	var b version.Build
	if err := json.Unmarshal([]byte(out), &b); err != nil || code != 0 || b != version.This() {
		t.Errorf("%d %q %v", code, out, err)
	}
	if code, _, stderr := bootstrapRun(t, "version", "-o", "xml"); code != cli.Usage || !strings.Contains(stderr, "expected text or json") {
		t.Errorf("%d %q", code, stderr)
	}
}

// TestStatusOfOthersIsText: what a server says of itself neither acts on the terminal
// of who asks nor makes up a line.
func TestStatusOfOthersIsText(t *testing.T) {
	s := serverStatus("cp1\x1b[2J\ncp2 ready", "10.99.14.9", "worker\nx", "ready\x1b[8m", time.Minute, decreed("forming\nx"))
	s.Waiting, s.Problem = "a\x1b]0;b\a", "c\u202ed\u2028e"
	var b strings.Builder
	if err := writeStatus(&b, serverList{Servers: []member.Status{s}}, false); err != nil {
		t.Fatal(err)
	}
	if n := strings.Count(b.String(), "\n"); n != 4 || strings.ContainsAny(b.String(), "\x1b\a\u202e\u2028") {
		t.Errorf("%d lines: %q", n, b.String())
	}
}
