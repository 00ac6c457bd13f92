package apply

import (
	"slices"

	"github.com/mustermetal/muster/pkg/member"
)

const (
	// revisionsPerRestore is the block of revision numbers that each restore can skip.
	revisionsPerRestore = 1000
	// maxLead limits how far another server's word can advance the numbers.
	maxLead = 1_000_000
)

// highestInUse returns the highest revision number that any server reports. After a restore, servers can
// have revisions that the directory and Kubernetes have lost.
func highestInUse(recorded uint64, servers []member.Status) uint64 {
	highest := recorded
	for _, s := range servers {
		if seen := max(s.Spec.Revision, s.Spec.Newest); s.Role != member.NoRole && seen <= recorded+maxLead {
			highest = max(highest, seen)
		}
	}
	return highest
}

// nextNumber returns a revision number that no server has used. A server that does not respond may have
// any number from before the last restore.
func nextNumber(highest, restores uint64, servers []member.Status) uint64 {
	if slices.ContainsFunc(servers, func(s member.Status) bool {
		return s.Role != member.NoRole && s.HasAgent() && (s.Time.IsZero() || s.Spec == member.SpecStatus{})
	}) {
		highest = max(highest, restores*revisionsPerRestore)
	}
	return highest + 1
}
