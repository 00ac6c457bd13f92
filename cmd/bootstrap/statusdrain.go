package main

import (
	"fmt"
	"io"

	"github.com/mustermetal/muster/pkg/member"
)

// writeDrain reports a blocked drain, also while the server waits to retry it.
func writeDrain(w io.Writer, name string, s member.Status) {
	d := s.Drain
	if d.Since.IsZero() {
		return
	}
	retry := ""
	if d.RetryAt.After(s.Time) {
		retry = " (next attempt in " + roughly(d.RetryAt.Sub(s.Time)) + ")"
	}
	fmt.Fprintf(w, "WARNING: %s: the drain for its %s has been blocked for %s%s: %s\n", name, oneLine(string(d.Task)), roughly(s.Time.Sub(d.Since)), retry, oneLine(d.Reason))
}
