package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/mustermetal/muster/pkg/agent"
	"github.com/mustermetal/muster/pkg/bootstrap"
	"github.com/mustermetal/muster/pkg/cli"
	"github.com/mustermetal/muster/pkg/encryption"
)

// answer is one of an agent that rotates the key of Secrets.
type answer struct {
	bootstrap.Rotation
	err error
}

func TestRotateEncryptionCommand(t *testing.T) {
	const look = "Secrets are encrypted with key muster-1-3ba3f5f4."
	waits := answer{Rotation: bootstrap.Rotation{State: "Waiting for cp3."}}
	begins := answer{Rotation: bootstrap.Rotation{Step: encryption.Spread, State: "Generated a new key."}}
	silent := answer{err: fmt.Errorf("the API server on cp1: %w", agent.ErrNotReady)}
	refused := answer{err: fmt.Errorf("no: %w", agent.ErrRefused)}
	done := answer{Rotation: bootstrap.Rotation{Step: encryption.Settled, State: "All Secrets are encrypted with key muster-2-bdb33976.", Done: true}}
	for _, c := range []struct {
		name           string
		args           []string
		answers        []answer // after the first, which only looks
		acts           string
		code           int
		out, talk, err string
	}{
		{name: "only a look", acts: "false/false", out: look + "\nDry run: nothing was changed. Add --yes to proceed.\n"},
		{name: "as JSON", args: []string{"-o", "json"}, acts: "false/false",
			out: "{\n  \"version\": 1,\n  \"state\": \"" + look + "\",\n  \"done\": false\n}\n"},
		{name: "done", args: []string{"--yes"}, answers: []answer{waits, waits, begins, silent, silent, waits, done},
			acts: "false/false true/true true/true true/true true/false true/false true/false true/false",
			out:  done.State + "\n", talk: "Waiting for cp3.\nGenerated a new key.\nthe API server on cp1: not ready\nWaiting for cp3.\n"},
		{name: "one is off", args: []string{"--yes"}, answers: []answer{silent}, acts: "false/false true/true", code: cli.Unavailable, err: "the API server on cp1: not ready"},
		{name: "refused on the way", args: []string{"--yes"}, answers: []answer{begins, refused}, acts: "false/false true/true true/false", code: cli.Permission, talk: "Generated a new key.\n", err: "no: refused"},
		{name: "it stands still", args: []string{"--yes"}, answers: []answer{begins, silent}, code: cli.Unavailable, talk: "Generated a new key.\nthe API server on cp1: not ready\n", err: "no progress for 5m0s: the API server on cp1"},
	} {
		t.Run(c.name, func(t *testing.T) {
			var acts []string
			mux := http.NewServeMux()
			handleAnswer(mux, actEncryption, maxAct, func(_ context.Context, yes bool, act encryptionAct) (encryptionReply, error) {
				acts = append(acts, fmt.Sprintf("%t/%t", yes, act.Begin))
				a := answer{Rotation: bootstrap.Rotation{State: look}}
				if n := len(acts) - 2; n >= 0 {
					a = c.answers[min(n, len(c.answers)-1)]
				}
				return encryptionReply{Version: actVersion, Rotation: a.Rotation}, a.err
			})
			var out, talk bytes.Buffer
			k := keyRotation{pause: func(context.Context, time.Duration) error { return nil }}
			k.socket, k.yes = agentAt(t, mux.ServeHTTP), len(c.args) == 1
			k.Streams = cli.Streams{Out: &out, Err: &talk, JSON: len(c.args) == 2}
			err := k.run(t.Context())
			if out.String() != c.out || talk.String() != c.talk || c.acts != "" && strings.Join(acts, " ") != c.acts {
				t.Errorf("acts %q\nprints %q\nsays %q", acts, &out, &talk)
			}
			if (err != nil) != (c.err != "") || err != nil && (!strings.Contains(err.Error(), c.err) || cli.CodeOf(err) != c.code) {
				t.Errorf("%v, want %q with %d", err, c.err, c.code)
			}
		})
	}
	k := keyRotation{pause: func(context.Context, time.Duration) error { return context.Canceled }}
	mux := http.NewServeMux()
	handleAnswer(mux, actEncryption, maxAct, func(context.Context, bool, encryptionAct) (encryptionReply, error) {
		return encryptionReply{Version: actVersion, Rotation: begins.Rotation}, nil
	})
	k.socket, k.yes, k.Streams = agentAt(t, mux.ServeHTTP), true, cli.Streams{Out: new(bytes.Buffer), Err: new(bytes.Buffer)}
	if err := k.run(t.Context()); !errors.Is(err, context.Canceled) || !strings.Contains(err.Error(), "run the command again to resume") {
		t.Errorf("interrupted: %v", err)
	}
}
