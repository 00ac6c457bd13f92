package rollout

import (
	"strings"
	"testing"

	"github.com/mustermetal/muster/pkg/member"
)

func TestTwoHistories(t *testing.T) {
	spec := func(revision uint64, text string) member.Spec { return member.Spec{Revision: revision, Text: text} }
	for _, tt := range []struct {
		name            string
		running, newest member.Spec
		behind          bool
		want            string // its beginning
	}{
		{"the same", spec(3, "a"), spec(3, "a"), false, ""},
		{"the same, not sent again", spec(3, "a"), spec(3, ""), false, ""},
		{"a later one", spec(3, "a"), spec(4, "b"), false, ""},
		{"its own cluster file", spec(0, ""), spec(0, "a"), false, ""},
		{"another of that number", spec(3, "a"), spec(3, "b"), false,
			"this server runs by another revision 3 of the spec than the cluster (sha256 ca978112ca1b, there 3e23e8160039): the directory was lost"},
		{"one on its way", spec(4, "b"), spec(3, "a"), false, ""},
		{"one that nobody else has", spec(4, "b"), spec(3, "a"), true, "this server runs by revision 4 of the spec, and the cluster has 3: the directory was lost"},
	} {
		if got := RevisionConflict(tt.running, tt.newest, tt.behind); !strings.HasPrefix(got, tt.want) || (got == "") != (tt.want == "") {
			t.Errorf("%s: %q, expected %q", tt.name, got, tt.want)
		}
	}
}
