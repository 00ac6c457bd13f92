package services

import (
	"strings"
	"testing"
	"time"

	"github.com/mustermetal/muster/pkg/cluster"
)

// TestTwoClusterFiles: while control planes run by two revisions of the cluster file they
// neither change an address in turns nor call each other another controller.
func TestTwoClusterFiles(t *testing.T) {
	former := pool("former", "10.0.0.0/31")
	former.Retired = true
	for _, row := range []struct {
		name    string
		is      []cluster.Pool // before, pool a was 10.0.0.0/31 and pool b 10.0.2.0/31
		asks    string
		changes int
		note    string
	}{
		{"another range", []cluster.Pool{pool("a", "10.0.1.0/31"), former}, "a", 0, ""},
		{"pools change their names", []cluster.Pool{pool("b", "10.0.0.0/31"), pool("a", "10.0.2.0/31")}, "a", contestChanges + 1, "revision"},
		{"a pool more", []cluster.Pool{pool("a", "10.0.0.0/31"), pool("c", "10.0.3.0/31")}, "c", 1, ""},
	} {
		t.Run(row.name, func(t *testing.T) {
			planes := []*Assigner{{Rules: Rules{Pools: row.is}}, {Rules: Rules{Pools: []cluster.Pool{pool("a", "10.0.0.0/31"), pool("b", "10.0.2.0/31")}}}}
			s := service("s", 1, both(has("10.0.0.0"), asks(AnnotationPool, row.asks), func(s *Service) { s.Writer = Writer }))
			claims, changes, now := []Claim{claim("10.0.0.0", "s", "s")}, 0, noon
			notes := ""
			for i := range 100 {
				now = now.Add(100 * time.Millisecond)
				for _, a := range planes {
					a.Saw(now, []Service{s})
				}
				p := planes[i%2].Next(now, claims, []Service{s})
				for _, g := range p.Gifts {
					if g.Addresses != nil {
						changes++
						s.Addresses = g.Addresses
					}
					for _, c := range g.Claims {
						c.Version = "7"
						claims = append(claims, c)
					}
				}
				for _, n := range p.Notes {
					notes += n.Text + "\n"
				}
			}
			if changes != row.changes || (notes == "") != (row.note == "") || !strings.Contains(notes, row.note) {
				t.Errorf("%d changes in 10 s, notes:\n%s", changes, notes)
			}
		})
	}
}

// TestNoPoolAnyMore: what muster gave itself from a pool that is gone is told, a minute later.
func TestNoPoolAnyMore(t *testing.T) {
	a := Assigner{Rules: rules()}
	s := service("s", 1, both(has("192.0.2.1"), func(s *Service) { s.Writer = Writer }))
	claims := []Claim{claim("192.0.2.1", "s", "s")}
	a.Saw(noon, []Service{s})
	if p := a.Next(noon, claims, []Service{s}); len(told(p)) != 0 || p.Again != contestWithin {
		t.Errorf("at once: %v, again after %s", told(p), p.Again)
	}
	if p := a.Next(noon.Add(contestWithin), claims, []Service{s}); len(p.Notes) != 1 || !strings.HasPrefix(p.Notes[0].Text, "192.0.2.1 is not in any pool") {
		t.Errorf("later: %v", told(p))
	}
}
