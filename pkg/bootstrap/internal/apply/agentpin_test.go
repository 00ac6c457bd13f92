package apply

import (
	"strings"
	"testing"

	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/member"
)

func TestUnobtainableAgent(t *testing.T) {
	pin := func(sum string, urls ...string) cluster.AgentSource {
		return cluster.AgentSource{SHA256: map[string]string{"amd64": sum}, URLs: urls}
	}
	servers := make([]member.Status, 2) // the first one is not responding
	servers[1].Name, servers[1].Agent.SHA256 = "w1", "running"
	for name, tt := range map[string]struct {
		was, is cluster.AgentSource
		refused bool
	}{
		"no pin":                         {cluster.AgentSource{}, cluster.AgentSource{}, false},
		"new agent with a URL":           {pin("running"), pin("new", "http://mirror/agent"), false},
		"new agent without a URL":        {pin("running"), pin("new"), true},
		"first pin of the running agent": {cluster.AgentSource{}, pin("running"), false},
		"URL removed after an upgrade":   {pin("running", "http://mirror/agent"), pin("running"), false},
		"URL removed during an upgrade":  {pin("new", "http://mirror/agent"), pin("new"), true},
		"unchanged pin":                  {pin("new"), pin("new"), false},
	} {
		if got := unobtainableAgent(tt.was, tt.is, func() []member.Status { return servers }); strings.Contains(got, "w1 cannot upgrade") != tt.refused || (got != "") != tt.refused {
			t.Errorf("%s: got %q, want refused: %t", name, got, tt.refused)
		}
	}
}
