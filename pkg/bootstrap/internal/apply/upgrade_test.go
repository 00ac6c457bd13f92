package apply

import (
	"strings"
	"testing"
	"time"

	"github.com/mustermetal/muster/pkg/member"
)

func TestDifferentAgents(t *testing.T) {
	on := func(name, sum string) member.Status {
		return member.Status{Member: member.Member{Name: name, Role: member.Worker}, Time: time.Unix(1, 0), Agent: member.AgentStatus{SHA256: sum}}
	}
	waitingFor, off, stranger := on("w1", "old"), on("w1", ""), on("w1", "old")
	waitingFor.Agent.Pinned, waitingFor.Agent.State = "new", member.AgentWaits
	off.Time, stranger.Role = time.Time{}, member.NoRole
	pinned := map[string]string{"amd64": "new", "arm64": "arm"}
	for name, row := range map[string]struct {
		servers []member.Status
		pinned  map[string]string
		want    string // prefix
	}{
		"one version for two architectures": {[]member.Status{on("cp1", "new"), on("w1", "arm")}, pinned, ""},
		"nothing is pinned":                 {[]member.Status{on("cp1", "new"), on("w1", "arm")}, nil, ""},
		"agent upgrade in progress":         {[]member.Status{on("cp1", "new"), waitingFor}, pinned, "w1 is not running the pinned agent yet"},
		"different agent":                   {[]member.Status{on("cp1", "new"), on("w1", "old")}, pinned, "the agent on w1 differs from the one that the cluster file pins"},
		"powered off, and not a member":     {[]member.Status{off, stranger}, pinned, ""},
	} {
		if got := differentAgents(row.servers, row.pinned); !strings.HasPrefix(got, row.want) || (got == "") != (row.want == "") {
			t.Errorf("%s: %q", name, got)
		}
	}
}
