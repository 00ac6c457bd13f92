package membership

import (
	"errors"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"github.com/mustermetal/muster/pkg/plan"
)

func TestLeaveEtcd(t *testing.T) {
	at := netip.MustParseAddr
	up := func(id uint64, name string) plan.EtcdMember {
		return plan.EtcdMember{ID: id, Name: name, Address: at("10.0.0." + name[2:]), Healthy: true}
	}
	down := func(id uint64, name string) plan.EtcdMember { m := up(id, name); m.Healthy = false; return m }
	full := func(id uint64, name string) plan.EtcdMember { m := down(id, name); m.Full = true; return m }
	for _, c := range []struct {
		name    string
		members []plan.EtcdMember
		id      uint64 // 0: not found
		voters  int
		refused string
	}{
		{"one of three, dead", []plan.EtcdMember{up(1, "cp1"), up(2, "cp2"), down(3, "cp3")}, 3, 2, ""},
		{"one of three, alive", []plan.EtcdMember{up(1, "cp1"), up(2, "cp2"), up(3, "cp3")}, 3, 2, ""},
		{"one of two", []plan.EtcdMember{up(1, "cp1"), up(3, "cp3")}, 3, 1, ""},
		{"the only one", []plan.EtcdMember{up(3, "cp3")}, 3, 0, "the only voting member"},
		{"another of three is off", []plan.EtcdMember{up(1, "cp1"), down(2, "cp2"), up(3, "cp3")}, 3, 2, "(2 voters, 1 healthy, 2 required); start cp2 first"},
		{"another of five is off", []plan.EtcdMember{up(1, "cp1"), down(2, "cp2"), down(3, "cp3"), up(4, "cp4"), up(5, "cp5")}, 3, 4, ""},
		{"no space on any", []plan.EtcdMember{full(1, "cp1"), full(2, "cp2"), full(3, "cp3")}, 3, 2, "is full (alarm NOSPACE)"},
		{"no space, and it is off", []plan.EtcdMember{full(1, "cp1"), full(2, "cp2"), down(3, "cp3")}, 3, 2, "is full (alarm NOSPACE)"},
		{"a learner", []plan.EtcdMember{up(1, "cp1"), {ID: 3, Name: "cp3", Learner: true}}, 3, 1, ""},
		{"another learner does not count", []plan.EtcdMember{{ID: 1, Name: "cp1", Learner: true, Healthy: true}, up(3, "cp3")}, 3, 0, "the only voting member"},
		{"never started", []plan.EtcdMember{up(1, "cp1"), {ID: 3, Address: at("10.0.0.3"), Learner: true}}, 3, 1, ""},
		{"another that never started", []plan.EtcdMember{up(1, "cp1"), {ID: 3, Address: at("10.0.0.4"), Learner: true}}, 0, 1, ""},
		{"gone already", []plan.EtcdMember{up(1, "cp1"), up(2, "cp2")}, 0, 2, ""},
	} {
		t.Run(c.name, func(t *testing.T) {
			m, voters, found, err := etcdWithout(c.members, "cp3", at("10.0.0.3"))
			if m.ID != c.id || found != (c.id != 0) || voters != c.voters {
				t.Errorf("member %d, found %v, %d voters; expected %d and %d voters", m.ID, found, voters, c.id, c.voters)
			}
			if (c.refused != "") != errors.Is(err, errEtcdQuorum) || c.refused != "" && !strings.Contains(err.Error(), c.refused) {
				t.Errorf("error %v, expected %q", err, c.refused)
			}
		})
	}
}

func TestStaleLearners(t *testing.T) {
	at := netip.MustParseAddr
	members := []plan.EtcdMember{
		{ID: 1, Name: "cp1", Address: at("10.0.0.1")},
		{ID: 2, Address: at("10.0.0.2"), Learner: true}, // never started
		{ID: 3, Name: "cp3", Address: at("10.0.0.3"), Learner: true},
	}
	for _, c := range []struct {
		name, address string
		want          []uint64
	}{
		{"cp4", "10.0.0.4", []uint64{2, 3}},
		{"cp2", "10.0.0.2", []uint64{3}}, // keeps its own learner from an earlier attempt
		{"cp3", "10.0.0.9", []uint64{2}},
		{"cp1", "10.0.0.1", []uint64{2, 3}},
	} {
		var got []uint64
		for _, x := range staleLearners(members, c.name, at(c.address)) {
			got = append(got, x.ID)
		}
		if !slices.Equal(got, c.want) {
			t.Errorf("%s: %v, want %v", c.name, got, c.want)
		}
	}
}

func TestEtcdQuorumLost(t *testing.T) {
	on, off := plan.EtcdMember{Name: "cp1", Answers: true}, func(name string) plan.EtcdMember { return plan.EtcdMember{Name: name} }
	for _, c := range []struct {
		name    string
		members []plan.EtcdMember
		want    string
	}{
		{"two of three off", []plan.EtcdMember{on, off("cp2"), off("cp3")}, "etcd quorum: 1 of 3 members responding, 2 required; power on cp2, cp3"},
		{"one of three off", []plan.EtcdMember{on, on, off("cp3")}, ""},
		{"one of two off", []plan.EtcdMember{on, off("cp2")}, "etcd quorum: 1 of 2 members responding, 2 required; power on cp2"},
		{"a learner is off", []plan.EtcdMember{on, {Name: "cp2", Learner: true}}, ""},
		{"alone", []plan.EtcdMember{on}, ""},
	} {
		if got := EtcdQuorumLost(c.members); got != c.want {
			t.Errorf("%s: %q, expected %q", c.name, got, c.want)
		}
	}
}
