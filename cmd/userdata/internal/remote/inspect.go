package remote

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"

	"github.com/mustermetal/muster/pkg/device"
	"github.com/mustermetal/muster/pkg/layout"
	"github.com/mustermetal/muster/pkg/member"
)

// inspectScript prints NUL-separated facts. It reads only files, so it is fast and works without
// the agent and Kubernetes. The cluster file contains the secret, so only the ID is printed.
const inspectScript = `
command -v bootstrap >/dev/null && grep -Eow 'id: .?[0-9a-f]{32}' ` + layout.ClusterFile + `; printf '\0'
grep -F -m 1 ` + layout.Socket + ` /proc/net/unix; printf '\0'
ls ` + layout.AdminConf + ` ` + layout.APIServer + `; printf '\0'
cat ` + layout.Device + `; printf '\0'
cat ` + layout.Members + `; true`

// facts describe a server of the right cluster.
type facts struct {
	name                string
	agent, controlPlane bool
	members             []member.Member
}

func inspect(ctx context.Context, s *Session, id string) (facts, error) {
	out, err := s.output(ctx, nil, "sh", "-c", inspectScript)
	if err != nil {
		return facts{}, err
	}
	parts := strings.SplitN(string(out), "\x00", 5)
	if len(parts) < 5 || parts[0] == "" {
		return facts{}, errors.New("muster is not installed yet; if the server has finished booting, see journalctl -u muster-fetch")
	}
	if !strings.Contains(parts[0], id) {
		return facts{}, fmt.Errorf("the server belongs to another cluster: its spec.id is not %s", id)
	}
	f := facts{agent: parts[1] != "", controlPlane: parts[2] != ""}
	var stored struct {
		Device  struct{ Hostname string }
		Members []member.Record `json:"content"`
	}
	// Both files are missing early in the first boot.
	_, _ = json.Unmarshal([]byte(parts[3]), &stored), json.Unmarshal([]byte(parts[4]), &stored)
	f.name, _ = device.NodeName(stored.Device.Hostname)
	for _, m := range stored.Members {
		if !m.Removed {
			f.members = append(f.members, member.Member{Name: m.Name, Address: m.Address, Role: m.Role})
		}
	}
	if len(f.members) == 0 && f.agent { // the cluster is forming, or runs 45a8af9
		var status struct{ Servers []member.Member }
		if out, err := s.Bootstrap(ctx, nil, "status", "-o", "json"); err == nil && json.Unmarshal(out, &status) == nil {
			f.members = status.Servers
		}
	}
	return f, ctx.Err()
}

// Need is what a command requires of a server.
type Need int

// Each need includes the ones before it.
const (
	AnyServer Need = iota
	RunningAgent
	ControlPlane
)

func (n Need) check(f facts) error {
	switch {
	case n >= ControlPlane && !f.controlPlane:
		return errors.New("not a control plane")
	case n >= RunningAgent && !f.agent:
		return errors.New("the agent is not running; see journalctl -u muster")
	}
	return nil
}
