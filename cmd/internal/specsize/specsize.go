// Package specsize checks that the directory can store the spec of a cluster file.
package specsize

import (
	"fmt"

	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/input"
)

// Check returns an error-level problem if the spec is too large. It is not part of validation,
// because a cluster that was formed from such a file must still boot, and accept commands.
func Check(file string, c cluster.Cluster) []cluster.Problem {
	p := cluster.Problem{File: file, Line: 1, Col: 1, Severity: cluster.SeverityError}
	switch text, err := cluster.MarshalSpec(cluster.Shared(c)); {
	case err != nil:
		p.Message = err.Error()
	case len(text) > cluster.SpecMax:
		p.Message = fmt.Sprintf("the spec is %d bytes with the files that it includes, which exceeds the %s that the cluster can store", len(text), input.FormatSize(cluster.SpecMax))
		p.Hint = "specify large add-ons by url and sha256"
	default:
		return nil
	}
	return []cluster.Problem{p}
}
