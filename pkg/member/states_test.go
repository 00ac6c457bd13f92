package member

import (
	"encoding/json"
	"testing"
)

func decode[T any](t *testing.T, text string) (v T) {
	t.Helper()
	if err := json.Unmarshal([]byte(text), &v); err != nil {
		t.Fatal(err)
	}
	return v
}

func TestStates(t *testing.T) {
	for text, want := range map[string]States{
		`{}`:                              {},
		`{"states": {"restoring": true}}`: {Restoring: true},
		`{"states": {"etcdRejoining": true, "scalingDown": true}}`:    {EtcdRejoining: true, ScalingDown: true},
		`{"states": {"nodeNotReady": true}, "waiting": "any text"}`:   {NodeNotReady: true},
		`{"states": {"nodeUnreadable": true}, "problem": "any text"}`: {NodeUnreadable: true},

		// As released agents send them.
		`{"restore": "any text"}`: {Restoring: true},
		`{"etcd": "any text"}`:    {EtcdRejoining: true},
		`{"spared": "any text"}`:  {ScalingDown: true},
		`{"waiting": "Kubernetes to call this node Ready; kubectl describe node w1 says why it does not"}`: {NodeNotReady: true},
		`{"waiting": "Kubernetes to call this node Ready: a certificate expired"}`:                         {},
		`{"problem": "reading node w1: timeout"}`:                                                          {NodeUnreadable: true},
		`{"problem": "reading node w1: timeout\na second problem"}`:                                        {},
	} {
		if got := decode[Status](t, text).States(); got != want {
			t.Errorf("%s: got %+v, want %+v", text, got, want)
		}
	}
}

func TestStatesOfParts(t *testing.T) {
	pending := func(text string) bool { return decode[PeerStatus](t, text).IsPending() }
	unassigned := func(text string) bool { return decode[AssigningStatus](t, text).IsFailing() }
	failing := func(text string) bool { return decode[Way](t, text).IsFailing() }
	paused := func(text string) bool { return decode[Way](t, text).IsPaused() }
	for _, row := range []struct {
		is                     func(string) bool
		value, released, other string
	}{
		{pending, `{"pending": true}`, `{"reason": "not up yet; the first try comes within 5 s"}`, `{"reason": "connection refused"}`},
		{unassigned, `{"failing": true}`, `{"problem": "any text"}`, `{"waiting": 1}`},
		{failing, `{"failing": true}`, `{"problem": "any text"}`, `{"paused": true}`},
		{paused, `{"paused": true}`, `{"resting": "any text"}`, `{"failing": true}`},
	} {
		if !row.is(row.value) || !row.is(row.released) || row.is(row.other) {
			t.Errorf("want true for %s and %s, and false for %s", row.value, row.released, row.other)
		}
	}
}
