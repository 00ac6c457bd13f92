package session

import (
	"context"
	"errors"
	"time"
)

// permanentError marks an error that another attempt cannot cure.
type permanentError struct{ error }

func (p permanentError) Unwrap() error { return p.error }

// Permanent wraps an error that a restart or another attempt cannot cure: the
// agent stops trying and keeps serving status.
func Permanent(err error) error { return permanentError{err} }

// PermanentCause returns the error that Permanent wrapped, or nil.
func PermanentCause(err error) error {
	var stop permanentError
	errors.As(err, &stop)
	return stop.error
}

// Pauses between attempts: the first is short because most waits at boot are
// for a peer that is a moment behind, the last is long enough to keep a broken
// server quiet and short enough for a person who watches.
const (
	MinRetryDelay = 200 * time.Millisecond
	MaxRetryDelay = 5 * time.Second
)

// Retry tries until it succeeds, the error is permanent, or ctx ends. failed
// hears of each failure that is tried again.
func Retry(ctx context.Context, try func(context.Context) error, failed func(error)) error {
	pause := MinRetryDelay
	for {
		err := try(ctx)
		if err == nil {
			return nil
		}
		if PermanentCause(err) != nil {
			return err
		}
		if ctx.Err() != nil {
			return ctx.Err()
		}
		failed(err)
		if err := Sleep(ctx, pause); err != nil {
			return err
		}
		pause = min(pause*2, MaxRetryDelay)
	}
}

// Sleep waits for d or the end of ctx.
func Sleep(ctx context.Context, d time.Duration) error {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-ctx.Done():
		return ctx.Err()
	case <-t.C:
		return nil
	}
}

// Wake ends the pause of whoever listens, or its next one.
func Wake(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}
