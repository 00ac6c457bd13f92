package main

import (
	"strings"
	"testing"

	"github.com/mustermetal/muster/pkg/cli"
	"github.com/mustermetal/muster/test/quiet"
)

// TestMemberCommands: wrong command lines, and what the agent is asked for.
func TestMemberCommands(t *testing.T) {
	hw := id("4")
	for _, test := range []struct {
		line string
		code int
		text string
	}{
		{"approve", cli.Usage, "exactly one of a fingerprint, a hardware ID or --ca"},
		{"approve " + hw + " --ca sha256:x", cli.Usage, "exactly one of a fingerprint, a hardware ID or --ca"},
		{"approve cp4", cli.Usage, `invalid argument "cp4": must be a fingerprint`},
		{"remove", cli.Usage, "specify the name of the member to remove"},
		{"remove a b", cli.Usage, "unexpected argument"},
		{"approve " + hw, cli.Unavailable, "the directory on this server is unavailable"},
		{"remove --yes cp3", cli.Unavailable, "the directory on this server is unavailable"},
		{"approve --ca sha256:" + id("0") + id("1"), cli.Unavailable, "not ready to vote yet"},
	} {
		socket := agentAt(t, localHandler(quiet.Server(t)).ServeHTTP)
		args := strings.Fields(test.line)
		args = append([]string{args[0], "--socket", socket}, args[1:]...)
		code, stdout, stderr := bootstrapRun(t, args...)
		if code != test.code || !strings.Contains(stderr, test.text) || stdout != "" {
			t.Errorf("bootstrap %s: exit code %d, %s%s; expected %d and %q", test.line, code, stdout, stderr, test.code, test.text)
		}
	}
}
