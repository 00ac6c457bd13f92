// The tool that compares the Go API of two releases; a module of its own, so that what it
// needs never comes into muster's programs.
module github.com/mustermetal/muster/test/released/apidiff

go 1.26.0

require (
	golang.org/x/exp v0.0.0-20261211212107-2c960c75c82f
	golang.org/x/tools v0.54.0
)
