package session

import (
	"context"
	"errors"
	"time"
)

// permanentError marks an error that a retry cannot fix.
type permanentError struct{ error }

func (p permanentError) Unwrap() error { return p.error }

// Permanent wraps an error that neither a retry nor a restart can fix. The agent stops trying and keeps
// serving its status.
func Permanent(err error) error { return permanentError{err} }

// PermanentCause returns the error that Permanent wrapped, or nil.
func PermanentCause(err error) error {
	var stop permanentError
	errors.As(err, &stop)
	return stop.error
}

// Bounds of the retry backoff. The minimum is short because most waits at boot are for a peer that is only
// slightly behind. The maximum keeps a broken server quiet, yet responsive for an operator.
const (
	MinRetryDelay = 200 * time.Millisecond
	MaxRetryDelay = 5 * time.Second
)

// Retry calls try until it succeeds, the error is permanent, or ctx is done. failed is called for each
// error that is retried.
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

// Sleep waits until d has passed or ctx is done.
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

// Wake signals c without blocking, which ends the receiver's current or next wait.
func Wake(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}
