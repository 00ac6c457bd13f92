package member

import "cmp"

// Code identifies a problem. Codes are part of the interface: they are never renamed, and each is
// an anchor in the runbook.
type Code string

// Runbook returns the reference to the runbook entry for the code.
func (c Code) Runbook() string { return "docs/runbook.md#" + string(c) }

// WithCode returns the check with Code and Runbook filled in, unless it passed. The code defaults
// to the check's name, which is all that agents of release 6396cf5 report.
func (c Check) WithCode() Check {
	if c.State != CheckOK {
		c.Code = cmp.Or(c.Code, Code(c.Name))
		c.Runbook = c.Code.Runbook()
	}
	return c
}
