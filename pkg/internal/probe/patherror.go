package probe

import "github.com/mustermetal/muster/pkg/member"

// PathError describes a failing probe, so that callers can tell which kind of path fails.
type PathError struct {
	Path member.Path
	Text string
}

func (e PathError) Error() string { return e.Text }
