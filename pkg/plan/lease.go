package plan

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/mustermetal/muster/pkg/member"
)

// Lease is what the object kube-system/muster-directory says: which generation of
// the directory stands, and who answers for it. It is written by comparing and
// swapping its resource version, so that of two who want the next generation one
// gets it.
type Lease struct {
	CAHash     string // of the cluster that it belongs to
	Epoch      uint64
	Generation uint64
	Holder     string // instance
	// Beat counts the renewals in this generation: 0 says that its directory was
	// not made yet, and that Holder may make it.
	Beat    uint64
	Version string // Kubernetes' resource version; empty: to be created
}

// Times around the Lease, each measured on the clock of one server.
const (
	// LeaseEvery is how often a control plane looks at the Lease, and its holder
	// renews it.
	LeaseEvery = 30 * time.Second
	// leaseStale is how long a Lease stands still before another control plane
	// whose directory answers renews it: four renewals.
	leaseStale = 2 * time.Minute
	// LeasePatience is how long no directory has answered before a control plane
	// takes the next generation: ten renewals. It is for calm only, because a
	// directory that is slow to come back is worth more than a new one; what
	// permits to make one is the swap.
	LeasePatience = 5 * time.Minute
)

// Directory names one directory of a cluster.
type Directory struct {
	CAHash     string
	Epoch      uint64
	Generation uint64
}

// LeaseView is what a control plane knows when it reads the Lease.
type LeaseView struct {
	Inst      string    // of this server
	Own       Directory // what it runs
	Answers   bool      // its directory answers
	Elsewhere string    // name or address of a control plane whose directory answers, if one was asked
	Lease     Lease
	Found     bool          // there is a Lease
	Still     time.Duration // how long the Lease was seen to stand still
	Silent    time.Duration // and no directory answered, here or elsewhere
}

// LeaseStep is what a control plane does about the Lease.
type LeaseStep string

// Steps.
const (
	LeaseKeep   LeaseStep = "keep"   // nothing
	LeaseWrite  LeaseStep = "write"  // create it or renew it, for the generation that answers here
	LeaseFollow LeaseStep = "follow" // run the Lease's generation; make it when it is ours to make
	LeaseTake   LeaseStep = "take"   // swap it for the next generation, and make that when the swap succeeds
	LeaseWait   LeaseStep = "wait"   // no directory answers: wait, and say so
	LeaseRefuse LeaseStep = "refuse" // it belongs to another cluster
)

// LeaseDecision is a step with the Lease to write, for LeaseWrite and LeaseTake,
// or to follow, and a sentence for a person where there is something to say.
type LeaseDecision struct {
	Step  LeaseStep
	Lease Lease
	Why   string
}

// Mine says whether the generation of the Lease is for an instance to make.
func (l Lease) Mine(inst string) bool { return l.Holder == inst && l.Beat == 0 }

// DecideLease says what to do about the Lease. The generation only ever goes up:
// whoever learns of a higher one drops its own.
func DecideLease(s LeaseView) LeaseDecision {
	mine := Lease{CAHash: s.Own.CAHash, Epoch: s.Own.Epoch, Generation: s.Own.Generation, Holder: s.Inst, Beat: 1, Version: s.Lease.Version}
	l := s.Lease
	switch {
	case !s.Found && s.Answers:
		return LeaseDecision{LeaseWrite, mine, "the Lease does not exist yet"}
	case !s.Found:
		return s.silent(s.Own.Generation)
	case l.CAHash != s.Own.CAHash || l.Epoch != s.Own.Epoch:
		return LeaseDecision{LeaseRefuse, l, fmt.Sprintf("the Lease kube-system/muster-directory is for epoch %d and cluster CA %s, but this cluster has epoch %d and CA %s: "+
			"the Lease was restored from another cluster's backup; delete the Lease, and muster will recreate it", l.Epoch, l.CAHash, s.Own.Epoch, s.Own.CAHash)}
	case l.Generation > s.Own.Generation:
		return LeaseDecision{LeaseFollow, l, fmt.Sprintf("according to the Lease, the current directory generation is %d; discarding this server's copy (generation %d)", l.Generation, s.Own.Generation)}
	case s.Answers && l.Generation < s.Own.Generation:
		return LeaseDecision{LeaseWrite, mine, fmt.Sprintf("the Lease records directory generation %d, but the directory is at generation %d: Kubernetes was restored from a backup", l.Generation, s.Own.Generation)}
	case s.Answers && (l.Holder == s.Inst || s.Still >= leaseStale):
		mine.Beat = l.Beat + 1
		return LeaseDecision{LeaseWrite, mine, ""}
	case s.Answers:
		return LeaseDecision{LeaseKeep, l, ""}
	case l.Generation == s.Own.Generation && l.Mine(s.Inst) && s.Silent < LeasePatience:
		return LeaseDecision{LeaseFollow, l, fmt.Sprintf("this server must rebuild the directory as generation %d", l.Generation)}
	}
	return s.silent(max(l.Generation, s.Own.Generation))
}

// silent is the decision while no directory answers here; last is the highest
// generation known.
func (s LeaseView) silent(last uint64) LeaseDecision {
	next := Lease{CAHash: s.Own.CAHash, Epoch: s.Own.Epoch, Generation: last + 1, Holder: s.Inst, Version: s.Lease.Version}
	since := s.Silent.Round(time.Second)
	switch {
	case s.Elsewhere != "":
		return LeaseDecision{LeaseWait, s.Lease, fmt.Sprintf("the directory is not responding on this server; joining the directory on %s (see journalctl -u muster-directory)", s.Elsewhere)}
	case s.Silent < leaseStale:
		return LeaseDecision{LeaseWait, s.Lease, fmt.Sprintf("the directory is not responding on this server, but may be running on another control plane: "+
			"the directory is considered lost once the Lease kube-system/muster-directory has not been renewed for %s", leaseStale)}
	case s.Silent < LeasePatience:
		return LeaseDecision{LeaseWait, s.Lease, fmt.Sprintf("the directory is lost: it has not responded on any control plane for %s; after %s, "+
			"a control plane will rebuild it from Kubernetes as generation %d; the cluster keeps running, but no server can join until then", since, LeasePatience, last+1)}
	}
	return LeaseDecision{LeaseTake, next, fmt.Sprintf("the directory has not responded on any control plane for %s: this server is rebuilding it from Kubernetes as generation %d", since, last+1)}
}

// LeaseWatch is what one control plane remembers of the Lease between two looks:
// since when it stands still and nobody answered. It must see it without a break;
// after a look that failed, begin with the zero LeaseWatch.
type LeaseWatch struct {
	seen   Lease
	still  time.Time
	silent time.Time
}

// Look fills in for how long the Lease has not changed and no directory has answered,
// and returns the next watch. now needs the monotonic reading of this server's clock.
func (w LeaseWatch) Look(s LeaseView, now time.Time) (LeaseView, LeaseWatch) {
	if w.still.IsZero() || w.seen != s.Lease {
		w.seen, w.still, w.silent = s.Lease, now, now
	}
	if s.Answers || s.Elsewhere != "" {
		w.silent = now
	}
	s.Still, s.Silent = now.Sub(w.still), now.Sub(w.silent)
	return s, w
}

// RestoreRecords returns the rows of a new generation of the directory. They are the
// records that Kubernetes keeps of the members. A node without a record gets a row that
// reserves its name and, for a control plane, its place, unless its member was removed.
func RestoreRecords(records []member.Record, nodes []ClusterNode) []member.Record {
	rows := slices.Clone(records)
	known := map[string]bool{}
	for _, r := range records {
		known[r.Name] = true
	}
	there := map[string]bool{}
	for _, n := range nodes {
		there[n.Name] = true
		if known[n.Name] || !n.Address.IsValid() {
			continue
		}
		role := member.Worker
		if n.ControlPlane {
			role = member.ControlPlane
		}
		rows = append(rows, member.Record{Inst: member.UnknownInst(n.Name), HW: member.UnknownHW, Name: n.Name, Address: n.Address, Role: role})
	}
	// Those removed first, then control planes: where two records claim one instance or one name, it is
	// theirs.
	slices.SortFunc(rows, func(a, b member.Record) int {
		return cmp.Or(cmp.Compare(a.Role, b.Role), cmp.Compare(a.Name, b.Name), cmp.Compare(a.Inst, b.Inst))
	})
	taken := map[string]bool{}
	rows = slices.DeleteFunc(rows, func(r member.Record) bool {
		double := taken["inst "+r.Inst] || !r.Removed && taken["name "+r.Name]
		taken["inst "+r.Inst] = true
		if !r.Removed {
			taken["name "+r.Name] = true
		}
		return double
	})
	first := false
	for i := range rows {
		rows[i].Phase = ""
		if rows[i].Removed {
			continue
		}
		rows[i].First, first = rows[i].First && !first, first || rows[i].First
		if there[rows[i].Name] {
			rows[i].Phase = member.Ready
		}
	}
	return rows
}
