package rollout

import (
	"strings"
	"testing"

	"github.com/mustermetal/muster/pkg/member"
)

func TestRevisionConflict(t *testing.T) {
	spec := func(revision uint64, text string) member.Spec { return member.Spec{Revision: revision, Text: text} }
	for _, tt := range []struct {
		name            string
		running, newest member.Spec
		behind          bool
		want            string // prefix
	}{
		{"identical", spec(3, "a"), spec(3, "a"), false, ""},
		{"identical, text omitted", spec(3, "a"), spec(3, ""), false, ""},
		{"newer revision", spec(3, "a"), spec(4, "b"), false, ""},
		{"local cluster file", spec(0, ""), spec(0, "a"), false, ""},
		{"same number, different text", spec(3, "a"), spec(3, "b"), false,
			"spec revision 3 on this server differs from the cluster's revision (sha256 ca978112ca1b on this server, 3e23e8160039 in the cluster): the directory was lost"},
		{"still propagating", spec(4, "b"), spec(3, "a"), false, ""},
		{"unknown to the cluster", spec(4, "b"), spec(3, "a"), true, "this server is on spec revision 4, but the cluster is on revision 3: the directory was lost"},
	} {
		if got := RevisionConflict(tt.running, tt.newest, tt.behind); !strings.HasPrefix(got, tt.want) || (got == "") != (tt.want == "") {
			t.Errorf("%s: %q, expected %q", tt.name, got, tt.want)
		}
	}
}
