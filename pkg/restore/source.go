package restore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/mustermetal/muster/pkg/agent"
	"github.com/mustermetal/muster/pkg/member"
)

// Source is a snapshot and where it is: in a file, or on servers.
type Source struct {
	member.Snapshot
	File  string
	On    []agent.Peer
	names []string // of those
}

// Unpacked is a snapshot of this cluster that was opened and verified.
type Unpacked struct {
	member.Snapshot
	Members []member.Record
	Notary  Notary // of its agent CA
}

// snapshots are those of all servers, the newest first. The revision decides, because a clock can
// be wrong, and every restore continues above all earlier revisions.
func (s *survey) snapshots() (all []Source) {
	for _, h := range s.answers {
		for _, one := range h.Snapshots {
			i := slices.IndexFunc(all, func(k Source) bool { return k.SHA256 == one.SHA256 })
			if i < 0 {
				i, all = len(all), append(all, Source{Snapshot: one})
			}
			all[i].On, all[i].names = append(all[i].On, h.Peer), append(all[i].names, h.Name)
		}
	}
	slices.SortStableFunc(all, func(a, b Source) int { return cmp.Or(cmp.Compare(b.Revision, a.Revision), b.Time.Compare(a.Time)) })
	return all
}

// choose finds what an order names; nil is this server's own data.
func (s *survey) choose(from string) (*Source, error) {
	switch {
	case filepath.IsAbs(from):
		return &Source{File: from}, nil
	case from == agent.FromSurvivor && s.own.Data:
		return nil, nil
	case from == agent.FromSurvivor:
		return nil, errors.New("this server has no etcd data: run the command on a control plane that does, or specify a snapshot")
	case from == "":
		return s.best()
	}
	for _, one := range s.snapshots() {
		if one.Name() == from {
			return &one, nil
		}
	}
	return nil, fmt.Errorf("snapshot %q not found as a local file or on any reachable server", from)
}

// best is what loses least. Where that is elsewhere, or in doubt, the operator chooses.
func (s *survey) best() (*Source, error) {
	for _, h := range s.answers {
		if h.Data && h.Inst != s.self.Inst && (!s.own.Data || h.Etcd.Revision == 0 || h.Etcd.Revision > s.own.Etcd.Revision) {
			return nil, fmt.Errorf("%s may have newer data: run the command on that server, or select a source with --from", h.Name)
		}
	}
	switch all := s.snapshots(); {
	case len(all) == 0 && !s.own.Data:
		return nil, errors.New("no etcd data or snapshot found on any reachable server: copy a snapshot to this server (for example from S3) and specify the file with --from")
	case !s.own.Data:
		return &all[0], nil
	case len(all) > 0 && all[0].Revision > s.own.Etcd.Revision:
		return nil, errors.New("the newest snapshot may be newer than this server's data: select the snapshot with --from, or use --from survivor if this server was healthy until the outage")
	}
	return nil, nil
}

// list tells what there is.
func (s *survey) list(now time.Time) []string {
	told := []string{"Available restore sources:"}
	for _, h := range s.answers {
		if e := h.Etcd; h.Data && e.Revision > 0 {
			told = append(told, fmt.Sprintf("  %s, on %s: revision %d, index %d", agent.FromSurvivor, h.Name, e.Revision, e.Index))
		} else if h.Data {
			told = append(told, fmt.Sprintf("  %s, on %s: revision unknown (etcd is not responding)", agent.FromSurvivor, h.Name))
		}
	}
	const most = 5 // of some thirty; a console has 24 lines
	all := s.snapshots()
	for _, one := range all[:min(most, len(all))] {
		told = append(told, fmt.Sprintf("  %s, on %s: revision %d, %s", one.Name(), strings.Join(one.names, ", "), one.Revision, elapsed(now, one.Time, "old")))
	}
	if len(all) > most {
		told = append(told, fmt.Sprintf("  and %d more (see bootstrap snapshot --list)", len(all)-most))
	}
	if len(told) == 1 {
		told = append(told, "  none found on the reachable servers")
	}
	return told
}

// elapsed formats the age of a snapshot, followed by a word such as "old".
func elapsed(now, saved time.Time, word string) string {
	age := now.Sub(saved).Round(time.Second)
	if age < 0 {
		return "dated in the future (a clock is or was wrong)"
	}
	return fmt.Sprint(age, " ", word)
}

// countTimeout keeps the count of changed objects, which is only advice, from delaying a restore.
const countTimeout = 20 * time.Second

// loss tells what a restore from a snapshot loses.
func (v *Voter) loss(ctx context.Context, from member.Snapshot) []string {
	text := fmt.Sprintf("DATA LOSS: all changes since %s, %s", from.Time.UTC().Format("2006-01-02 15:04:05 UTC"), elapsed(v.Now(), from.Time, "ago"))
	ctx, cancel := context.WithTimeout(ctx, countTimeout)
	defer cancel()
	if n, err := v.Server.Changed(ctx, from.Revision); err == nil {
		text += fmt.Sprintf("; %d objects have been created or modified since then, excluding events and leases", n)
	}
	told := []string{text + ". Pods created since then will be terminated, and pods deleted since then will start again; volumes are not changed."}
	if is := v.Spec.Kubernetes.Version; from.Kubernetes != is {
		told = append(told, fmt.Sprintf("WARNING: the snapshot was taken on Kubernetes %s, but this server's cluster file specifies %s. A restore does not downgrade nodes.", from.Kubernetes, is))
	}
	return told
}
