package cli

import (
	"errors"

	"github.com/mustermetal/muster/pkg/input"
)

// Exit codes are part of the interface (docs/cli.md).
const (
	Failed      = 1  // a retry makes sense
	Usage       = 64 // the command line is wrong
	Data        = 65 // input data is wrong
	Unavailable = 69 // a needed service does not answer
	Permission  = 77 // not permitted: not root, or refused
	Config      = 78 // a restart cannot help; units do not restart on it
)

// ExitCode is that of a kind of errors.
type ExitCode struct {
	Kind error
	Code int
}

// Exit gives an error its exit code. One without text ends a command that has said all.
func Exit(code int, err error) error { return exit{err, code} }

type exit struct {
	error
	code int
}

func (e exit) Unwrap() error { return e.error }

// Wrong is an error of the command line; the program adds where its flags are explained.
func Wrong(err error) error { return wrongLine{err} }

type wrongLine struct{ error }

func (w wrongLine) Unwrap() error { return w.error }

// CodeOf is the exit code that an error brings, else Data for input that is too large, else Failed.
func CodeOf(err error) int {
	if e := (exit{}); errors.As(err, &e) {
		return e.code
	}
	if errors.Is(err, input.ErrTooLarge) {
		return Data
	}
	return Failed
}

func (p Program) exitCode(err error) int {
	if !errors.As(err, &exit{}) {
		for _, c := range p.ExitCodes {
			if errors.Is(err, c.Kind) {
				return c.Code
			}
		}
	}
	return CodeOf(err)
}
