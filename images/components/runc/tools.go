//go:build tools

// Package tools keeps runc's dependencies in go.mod.
package tools

import (
	_ "github.com/opencontainers/runc"
)
