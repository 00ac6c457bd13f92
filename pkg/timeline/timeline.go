// Package timeline shows what each server did when: as text, and as a picture.
//
// Floor 1, for muster's own programs.
package timeline

import (
	"slices"
	"time"

	"github.com/mustermetal/muster/pkg/member"
)

// Span is one thing that one server did.
type Span struct {
	Server   string    `json:"server"`
	Doing    string    `json:"doing"`
	From     time.Time `json:"from"`
	To       time.Time `json:"to"`
	Critical bool      `json:"critical,omitempty"` // had it been shorter, all would have ended sooner

	controlPlane bool
}

func (s Span) took() time.Duration { return s.To.Sub(s.From) }

// waits says that another server decides how long it takes.
func (s Span) waits() bool {
	return slices.Contains([]string{string(member.Waiting), string(member.Enrolling), string(member.RollCall), member.DoingTurn}, s.Doing)
}

// Episode is a time in which some server was not simply ready.
type Episode struct {
	Kind  string    `json:"kind"` // formation, restore, upgrade, … or restart
	From  time.Time `json:"from"`
	To    time.Time `json:"to"`
	Spans []Span    `json:"spans"`
}

// calm is how long all must be ready for an episode to be over.
const calm = time.Minute

// Episodes are all, the oldest first. What goes on ends now.
func Episodes(servers []member.History, now time.Time) (all []Episode) {
	var spans []Span
	for _, h := range servers {
		for i, m := range h.Marks {
			s := Span{Server: h.Name, Doing: m.Doing, From: m.At, To: now, controlPlane: h.Role == member.ControlPlane}
			if i+1 < len(h.Marks) {
				s.To = h.Marks[i+1].At
			}
			if m.Doing != string(member.Ready) && s.took() > 0 { // a clock may have been set back
				spans = append(spans, s)
			}
		}
	}
	slices.SortStableFunc(spans, func(a, b Span) int { return a.From.Compare(b.From) })
	for _, s := range spans {
		if len(all) == 0 || s.From.Sub(all[len(all)-1].To) > calm {
			all = append(all, Episode{From: s.From})
		}
		e := &all[len(all)-1]
		if e.Spans = append(e.Spans, s); s.To.After(e.To) {
			e.To = s.To
		}
	}
	for i := range all {
		all[i].Kind = kindOf(all[i].Spans)
		markCritical(all[i].Spans)
	}
	return all
}

func kindOf(spans []Span) string {
	kinds := [][2]string{{member.DoingRestore, "restore"}, {string(member.Deciding), "formation"}, {string(member.Initialising), "formation"}}
	for _, t := range member.Tasks() {
		if t.Task == member.TaskAgent {
			kinds = append(kinds, [2]string{member.DoingAgent, string(t.Task)})
		} else if t.Turn {
			kinds = append(kinds, [2]string{string(t.Task), string(t.Task)})
		}
	}
	for _, k := range append(kinds, [][2]string{
		{member.DoingRejoin, "recovery"}, {string(member.Joining), "join"}, {string(member.Leaving), "leave"}, {string(member.Identity), "restart"}, {string(member.Preparing), "restart"},
	}...) {
		if slices.ContainsFunc(spans, func(s Span) bool { return s.Doing == k[0] }) {
			return k[1]
		}
	}
	return "recovery"
}

// markCritical walks back from the span that ends last. Nobody records why a wait ended, so it is
// put down to the work of another server that went on longest into it. Control planes wait for
// control planes only.
func markCritical(spans []Span) {
	seen := make([]bool, len(spans))
	latest := func(by time.Time, is func(Span) bool) (found int) {
		found = -1
		for i, s := range spans { // of those that go on at that time, the first to have begun
			if !seen[i] && is(s) && (found < 0 || s.To.After(spans[found].To) && spans[found].To.Before(by)) {
				found = i
			}
		}
		return found
	}
	end := slices.MaxFunc(spans, func(a, b Span) int { return a.To.Compare(b.To) }).To
	for i := latest(end, func(Span) bool { return true }); i >= 0; {
		s := spans[i]
		seen[i] = true
		cause := latest(s.To, func(o Span) bool {
			overlaps := o.To.After(s.From) && s.To.Sub(o.From) > min(time.Second, s.took()/10)
			return s.waits() && overlaps && o.Server != s.Server && !o.waits() && (o.controlPlane || !s.controlPlane)
		})
		spans[i].Critical = cause < 0 || s.To.Sub(spans[cause].To) > s.took()/2 // else it has mostly waited for that
		if i = cause; cause < 0 {
			i = latest(s.From, func(o Span) bool { return o.Server == s.Server && !o.To.After(s.From) })
		}
	}
}

// servers are the names, in order.
func (e Episode) servers() (names []string) {
	for _, s := range e.Spans {
		if !slices.Contains(names, s.Server) {
			names = append(names, s.Server)
		}
	}
	slices.SortFunc(names, member.CompareNames)
	return names
}

// Title says what it was, when, and for how long.
func (e Episode) Title() string {
	return e.Kind + ", " + e.From.UTC().Format("2006-01-02 15:04:05 UTC") + ", " + round(e.To.Sub(e.From))
}

func round(d time.Duration) string {
	if d < time.Minute {
		return d.Round(100 * time.Millisecond).String()
	}
	return d.Round(time.Second).String()
}
