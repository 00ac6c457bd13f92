//go:build !libsqlite3

package main

import _ "embed"

// The Makefile sets that tag, and knows where dqlite is. Without it the go command ends
// here, with these words, before it compiles anything and misses dqlite.h.

//go:embed "the agent needs dqlite, so go install cannot build it. Install the muster-bootstrap package, or run make build in a clone of the repository"
var _ string
