package bootstrap

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/mustermetal/muster/pkg/agent"
	"github.com/mustermetal/muster/pkg/member"
)

// fakeKeys are the members' keys on one disk, of which only the state counts.
type fakeKeys struct {
	mu      sync.Mutex
	state   member.KeyState
	revoked []member.Revoked
}

func (k *fakeKeys) State() member.KeyState {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.state
}

func (k *fakeKeys) Advance(next member.KeyState) error {
	k.mu.Lock()
	defer k.mu.Unlock()
	if next.Compare(k.state) > 0 {
		k.state = next
	}
	return nil
}

func (k *fakeKeys) Export(bool) ([]byte, error) { return json.Marshal(k.State()) }
func (k *fakeKeys) Stale() bool                 { return false }

func (k *fakeKeys) Import(keys []byte) error {
	var next member.KeyState
	return errors.Join(json.Unmarshal(keys, &next), k.Advance(next))
}

func (k *fakeKeys) refuses() int {
	k.mu.Lock()
	defer k.mu.Unlock()
	return len(k.revoked)
}

func (k *fakeKeys) Revoke(all []member.Revoked) error {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.revoked = all
	return nil
}

// fakeTPM answers with its name. One that is called "copy of X" shows the key of X.
type fakeTPM struct{ s *testServer }

func (f fakeTPM) Endorsement(context.Context) (*agent.Endorsement, error) {
	if f.s.tpm == "" {
		return nil, nil
	}
	return &agent.Endorsement{Key: []byte(strings.TrimPrefix(f.s.tpm, "copy of "))}, nil
}

func (f fakeTPM) Answer(_ context.Context, challenge []byte, key string) ([]byte, error) {
	return []byte(f.s.tpm + string(challenge) + key), nil
}

func (f fakeTPM) Challenge(*agent.Endorsement, string) ([]byte, error) { return []byte(f.s.name), nil }

func (f fakeTPM) Proves(e *agent.Endorsement, key string, answer []byte) bool {
	return string(answer) == string(e.Key)+f.s.name+key
}

func (f fakeDirectory) Admit(_ context.Context, a member.Admission, key string, limit int) error {
	w, end, err := f.open()
	defer end()
	others := slices.DeleteFunc(slices.Clone(w.book.admissions), func(b member.Admission) bool { return b.By == a.By && b.Fingerprint == a.Fingerprint })
	same := slices.DeleteFunc(slices.Clone(others), func(b member.Admission) bool { return b.By != a.By || b.Of != a.Of })
	if bound, is := w.bound[a.Inst]; err == nil && (limit > 0 && len(same) >= limit || is && bound != key) {
		err = fmt.Errorf("another server was faster: %w", agent.ErrRefused)
	}
	if err != nil {
		return err
	}
	if w.book.admissions = append(others, a); a.Inst != "" {
		w.bound[a.Inst] = key
	}
	return nil
}

func (f fakeDirectory) Admissions(context.Context) ([]member.Admission, error) {
	w, end, err := f.open()
	defer end()
	w.book.reads++
	return slices.Clone(w.book.admissions), err
}

func (f fakeDirectory) RecordTPM(_ context.Context, inst, key string) error {
	w, end, err := f.open()
	defer end()
	if err == nil && w.book.tpms[inst] == "" {
		w.book.tpms[inst] = key
	}
	return err
}

func (f fakeAuthority) Founded(ctx context.Context) (time.Time, error) {
	if err := f.s.Healthy(ctx); err != nil {
		return time.Time{}, err
	}
	f.s.world.mu.Lock()
	defer f.s.world.mu.Unlock()
	return f.s.world.book.founded, nil
}
