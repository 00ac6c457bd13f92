package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/mustermetal/muster/pkg/agent"
	"github.com/mustermetal/muster/pkg/cli"
)

// testAct is what the act of these tests asks for.
type testAct struct {
	HW string `json:"hw"`
}

// actAt serves an act on a socket and counts how often it was done.
func actAt(t *testing.T, done *int, fails error) (socket string) {
	t.Helper()
	mux := http.NewServeMux()
	handleAct(mux, "test", func(_ context.Context, yes bool, act testAct) ([]string, error) {
		if fails != nil {
			return nil, fails
		}
		if yes {
			*done++
		}
		return []string{"lets " + act.HW + " in"}, nil
	})
	return agentAt(t, mux.ServeHTTP)
}

// TestActIsADryRunFirst: nothing is done without --yes.
func TestActIsADryRunFirst(t *testing.T) {
	done := 0
	socket := actAt(t, &done, nil)
	for _, step := range []struct {
		yes  bool
		want string
		done int
	}{
		{false, "lets x in\nDry run: nothing was changed. Add --yes to proceed.\n", 0},
		{true, "lets x in\n", 1},
	} {
		var out bytes.Buffer
		if err := runAct(t.Context(), &out, socket, "test", step.yes, testAct{"x"}); err != nil {
			t.Fatal(err)
		}
		if out.String() != step.want || done != step.done {
			t.Errorf("yes=%v: %q, done %d times; expected %q, %d", step.yes, out.String(), done, step.want, step.done)
		}
	}
}

// TestActFails: each kind of failure has its sentence and its exit code.
func TestActFails(t *testing.T) {
	for _, test := range []struct {
		err  error
		code int
	}{
		{fmt.Errorf("the directory starts: %w", agent.ErrNotReady), cli.Unavailable},
		{fmt.Errorf("it is the last one: %w", agent.ErrRefused), cli.Permission},
		{errors.New("the disk is full"), cli.Failed},
	} {
		err := runAct(t.Context(), io.Discard, actAt(t, new(int), test.err), "test", true, testAct{})
		if got := cli.CodeOf(err); got != test.code || err.Error() != test.err.Error() {
			t.Errorf("%v: exit code %d, %v; expected %d", test.err, got, err, test.code)
		}
	}
	socket := actAt(t, new(int), nil)
	if err := runAct(t.Context(), io.Discard, socket, "other", true, testAct{}); cli.CodeOf(err) != cli.Unavailable || !strings.Contains(err.Error(), "different versions") {
		t.Errorf("an act that the agent does not know: %v", err)
	}
	if err := runAct(t.Context(), io.Discard, socket+"x", "test", true, testAct{}); cli.CodeOf(err) != cli.Unavailable || !strings.Contains(err.Error(), "systemctl status muster") {
		t.Errorf("no agent: %v", err)
	}
	if err := runAct(t.Context(), io.Discard, socket, "test", true, struct{ Name string }{"x"}); cli.CodeOf(err) != cli.Failed || !strings.Contains(err.Error(), "unknown field") {
		t.Errorf("a request of another version: %v", err)
	}
}
