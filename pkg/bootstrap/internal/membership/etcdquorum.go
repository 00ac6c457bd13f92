package membership

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/mustermetal/muster/pkg/plan"
)

// EtcdFull is what to do about an etcd whose database is full: it takes no writes then,
// whoever is on.
const EtcdFull = "etcd's database is full (alarm NOSPACE), and Kubernetes accepts no changes: free space as described in docs/runbook.md, under \"etcd is full\""

// EtcdQuorumLost says that too few members of etcd answer for a majority, and whom to power on;
// "" when that is not so. The API servers answer nothing then, not even who is missing.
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
		return fmt.Sprintf("etcd to have a majority: %d of %d members answer, and %d are needed; power on %s", on, voters, need, strings.Join(off, ", "))
	}
	return ""
}

// errEtcdQuorum says that etcd would lose its majority without a member.
var errEtcdQuorum = errors.New("etcd keeps it")

// staleLearners are all learners but that of the node whose turn it is to join. etcd
// allows one learner at a time: these belong to servers that lost their turn, and
// would block the next join forever. They have no vote, so removing them is safe.
func staleLearners(members []plan.EtcdMember, name string, address netip.Addr) []plan.EtcdMember {
	return slices.DeleteFunc(slices.Clone(members), func(x plan.EtcdMember) bool { return !x.Learner || x.Name == name || x.Address == address })
}

// etcdWithout finds the member of a node by name, or by address where it never
// started, and says with how many voters etcd goes on without it. found is false
// when there is none. An error wraps errEtcdQuorum.
func etcdWithout(members []plan.EtcdMember, name string, address netip.Addr) (m plan.EtcdMember, voters int, found bool, err error) {
	healthy, full := 0, false
	var ill []string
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
			ill = append(ill, x.Name)
		}
	}
	switch need := voters/2 + 1; {
	case !found || m.Learner:
		return m, voters, found, nil
	case voters == 0:
		err = fmt.Errorf("%w: %s is the only member that votes", errEtcdQuorum, name)
	case full:
		err = fmt.Errorf("%w: %s", errEtcdQuorum, EtcdFull)
	case healthy < need:
		err = fmt.Errorf("%w: without %s it has %d voters, of which %d are healthy and %d are needed; start first: %s", errEtcdQuorum, name, voters, healthy, need, strings.Join(ill, ", "))
	}
	return m, voters, found, err
}
