package membership

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/mustermetal/muster/pkg/plan"
)

// EtcdFull is the value of Status.Waiting while the etcd database is full. etcd then rejects writes,
// however many members are running.
const EtcdFull = "free space in etcd: the database is full (alarm NOSPACE), so Kubernetes cannot accept changes; see docs/runbook.md, \"etcd is full\""

// EtcdQuorumLost returns a value for Status.Waiting that names the servers to power on if etcd has
// lost quorum, and "" otherwise. Without quorum, the API servers cannot even report which members are
// down.
func EtcdQuorumLost(members []plan.EtcdMember) string {
	voters := 0
	var off []string
	for _, x := range members {
		if x.Learner {
			continue
		}
		voters++
		if !x.Answers {
			off = append(off, x.Name)
		}
	}
	if on, need := voters-len(off), voters/2+1; on < need {
		return fmt.Sprintf("etcd quorum: %d of %d members responding, %d required; power on %s", on, voters, need, strings.Join(off, ", "))
	}
	return ""
}

// errEtcdQuorum means that a member cannot be removed without putting etcd's quorum at risk.
var errEtcdQuorum = errors.New("cannot remove the etcd member")

// staleLearners returns all learners except that of the node that holds the join turn. They belong to
// servers that lost their turn, and would block all further joins because etcd allows only one learner
// at a time. Learners do not vote, so removing them is safe.
func staleLearners(members []plan.EtcdMember, name string, address netip.Addr) []plan.EtcdMember {
	return slices.DeleteFunc(slices.Clone(members), func(x plan.EtcdMember) bool { return !x.Learner || x.Name == name || x.Address == address })
}

// etcdWithout finds a node's etcd member by name, or by address if it never started, and returns the
// number of voters that would remain without it. found is false if the node has no member. Any error
// wraps errEtcdQuorum.
func etcdWithout(members []plan.EtcdMember, name string, address netip.Addr) (m plan.EtcdMember, voters int, found bool, err error) {
	healthy, full := 0, false
	var unhealthy []string
	for _, x := range members {
		full = full || x.Full
		if x.Name == name || x.Name == "" && x.Address == address {
			m, found = x, true
			continue
		}
		if x.Learner {
			continue
		}
		voters++
		if x.Healthy {
			healthy++
		} else {
			unhealthy = append(unhealthy, x.Name)
		}
	}
	switch need := voters/2 + 1; {
	case !found || m.Learner:
		return m, voters, found, nil
	case voters == 0:
		err = fmt.Errorf("%w: %s is the only voting member", errEtcdQuorum, name)
	case full:
		err = fmt.Errorf("%w: the etcd database is full (alarm NOSPACE); free up space first, as described in docs/runbook.md, \"etcd is full\"", errEtcdQuorum)
	case healthy < need:
		err = fmt.Errorf("%w: without %s, etcd would lose quorum (%d voters, %d healthy, %d required); start %s first", errEtcdQuorum, name, voters, healthy, need, strings.Join(unhealthy, ", "))
	}
	return m, voters, found, err
}
