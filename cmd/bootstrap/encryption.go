package main

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/mustermetal/muster/pkg/agent"
	"github.com/mustermetal/muster/pkg/bootstrap"
	"github.com/mustermetal/muster/pkg/cli"
)

// actEncryption is an act on the socket.
const actEncryption = "encryption"

// encryptionAct is what rotate encryption asks for, again and again (docs/formats.md).
type encryptionAct struct {
	Begin bool `json:"begin"` // with a new key, where nothing is under way
}

// encryptionReply is the agent's answer, and what -o json prints of the last one.
type encryptionReply struct {
	Version int `json:"version"`
	bootstrap.Rotation
}

// handleEncryption serves the act.
func handleEncryption(mux *http.ServeMux, server *bootstrap.Server) {
	handleAnswer(mux, actEncryption, maxAct, func(ctx context.Context, yes bool, act encryptionAct) (encryptionReply, error) {
		r, err := server.RotateEncryption(ctx, yes, act.Begin)
		return encryptionReply{Version: actVersion, Rotation: r}, err
	})
}

// keyRotation is one run of rotate encryption.
type keyRotation struct {
	request
	cli.Streams
	pause func(ctx context.Context, d time.Duration) error
}

const (
	rotationPause = 2 * time.Second
	// rotationWait is how long it may stand still: an API server reads its keys every
	// minute, and one that starts anew takes as long.
	rotationWait = 5 * time.Minute
)

func (k keyRotation) run(ctx context.Context) error {
	reply, err := k.ask(ctx, false, false)
	if err != nil {
		return err
	}
	if !k.yes {
		return k.end(reply, dryRun)
	}
	said, begun := "", false
	for stood := time.Duration(0); ; stood += rotationPause {
		reply, err = k.ask(ctx, true, !begun)
		begun = begun || reply.Step != ""
		state := reply.State
		if err != nil {
			if !begun || !errors.Is(err, agent.ErrNotReady) {
				return err
			}
			state = err.Error() // the API server here may start anew
		}
		if reply.Done {
			return k.end(reply)
		}
		if state != said {
			said, stood = state, 0
			fmt.Fprintln(k.Err, state)
		}
		if stood >= rotationWait {
			return cli.Exit(cli.Unavailable, fmt.Errorf("no progress for %s: %s Resolve this, then run the command again to resume", rotationWait, state))
		}
		if err := k.pause(ctx, rotationPause); err != nil {
			return fmt.Errorf("key rotation was interrupted (run the command again to resume): %w", err)
		}
	}
}

func (k keyRotation) ask(ctx context.Context, yes, begin bool) (encryptionReply, error) {
	return askAnswer[encryptionAct, encryptionReply](ctx, k.socket, actEncryption, yes, encryptionAct{begin})
}

// end prints what came of it.
func (k keyRotation) end(reply encryptionReply, more ...string) error {
	if k.JSON {
		return k.WriteJSON(reply)
	}
	for _, sentence := range append([]string{reply.State}, more...) {
		fmt.Fprintln(k.Out, sentence)
	}
	return nil
}
