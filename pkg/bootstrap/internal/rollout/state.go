package rollout

import (
	"context"
	"sync"

	"github.com/mustermetal/muster/pkg/bootstrap/internal/seam"
	"github.com/mustermetal/muster/pkg/member"
)

// SpecState tracks this server's active revision, the cluster's newest, and one that awaits its trial.
type SpecState struct {
	mu       sync.Mutex
	status   member.SpecStatus
	newest   member.Spec // as last seen, including its text
	conflict string      // see RevisionConflict

	pending member.Spec        // zero if there is none
	trying  bool               // this run of the agent is the trial of pending
	changed context.CancelFunc // see UntilPendingChanges
}

// newSpecState resumes the last trial, so that a rollback is reported even if no peer responds.
func newSpecState(trials seam.Trials) *SpecState {
	s := &SpecState{changed: func() {}}
	if trials == nil {
		return s
	}
	last, _ := trials.LastTrial() // the next trial replaces an unreadable record
	if last.Passed() {
		s.status.Tried = last.Spec.Revision
	} else {
		s.pending, s.trying, s.status.Newest = last.Spec, trials.Trying(), last.Spec.Revision
	}
	return s
}

func (s *SpecState) locked(do func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	do()
}

// Problem describes a conflict between this server's revision and the cluster's, or returns "".
func (s *SpecState) Problem() (text string) {
	s.locked(func() { text = s.conflict })
	return text
}

// Read returns the spec status and the newest known revision.
func (s *SpecState) Read() (status member.SpecStatus, newest member.Spec) {
	s.locked(func() { status, newest = s.status, s.newest })
	if status.Lag == "" && status.Revision < newest.Revision {
		if pending, _ := s.Pending(); pending.Revision > 0 {
			status.Lag = "the revision changes this server's host settings, and must pass its trial first"
		}
	}
	return status, newest
}

// SetActive records the active revision and, if lag is not nil, why no newer one is active.
func (s *SpecState) SetActive(revision uint64, lag error) {
	s.locked(func() {
		if s.trying && revision >= s.pending.Revision {
			return // it has passed, but only the next run of the agent has all of it
		}
		s.status.Revision, s.status.Newest, s.status.Lag = max(s.status.Revision, revision), max(s.status.Newest, revision), ""
		if lag != nil {
			s.status.Lag = lag.Error()
		}
		if s.pending.Revision > 0 && s.pending.Revision <= revision {
			s.pending = member.Spec{}
			s.changed()
		}
	})
}

// Observe records the newest revision and returns it with its text, which the caller may omit if the
// revision is unchanged.
func (s *SpecState) Observe(spec member.Spec) member.Spec {
	s.locked(func() {
		if spec.Text == "" && spec.Revision == s.newest.Revision {
			spec.Text = s.newest.Text
		}
		s.newest, s.status.Newest = spec, max(s.status.Newest, spec.Revision)
	})
	return spec
}

// Pending returns the revision that awaits its trial, or the zero value, and whether that trial is running.
func (s *SpecState) Pending() (spec member.Spec, trying bool) {
	s.locked(func() { spec, trying = s.pending, s.trying })
	return spec, trying
}

func (s *SpecState) setPending(spec member.Spec) {
	s.locked(func() {
		s.pending = spec
		s.changed()
	})
}

// UntilPendingChanges returns a context that ends when the result of Pending changes. It has one caller.
func (s *SpecState) UntilPendingChanges(ctx context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(ctx)
	s.locked(func() { s.changed = cancel })
	return ctx, cancel
}
