// Command apidiff finds incompatible changes between two versions of a module's packages
// under pkg/.
//
//	apidiff export DIR FILE             write the API of the module in DIR to FILE
//	apidiff compare OLD NEW PATTERN...  print the incompatible changes, one per line
//
// A pattern is a package (pkg/cluster), a tree (pkg/...) or one name (pkg/layout.Prefix).
//
// The rules are those of golang.org/x/exp/apidiff. Its own command does not fit: even with
// -m it compares package by package, so it reports a type that moved to another package
// and left an alias, and does not look inside that type.
package main

import (
	"errors"
	"fmt"
	"os"
)

func main() {
	err := errors.New("usage: apidiff export DIR FILE | apidiff compare OLD NEW PATTERN...")
	switch args := os.Args[1:]; {
	case len(args) == 3 && args[0] == "export":
		err = export(args[1], args[2])
	case len(args) > 3 && args[0] == "compare":
		err = compare(os.Stdout, args[1], args[2], args[3:])
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "apidiff:", err)
		os.Exit(1)
	}
}
