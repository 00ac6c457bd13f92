package machine

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"

	"github.com/mustermetal/muster/pkg/agent"
	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/device"
	"github.com/mustermetal/muster/pkg/durable"
	"github.com/mustermetal/muster/pkg/firewall"
	"github.com/mustermetal/muster/pkg/input"
	"github.com/mustermetal/muster/pkg/layout"
	"github.com/mustermetal/muster/pkg/plan"
)

// allowlistFile implements bootstrap.AllowlistStore.
type allowlistFile struct{ path, clusterID string }

type storedAllowlist struct {
	Version int             `json:"version"`
	ID      string          `json:"id"`
	Members agent.Allowlist `json:"members"`
}

const allowlistVersion = 1

// Load ignores the list of another cluster.
func (f allowlistFile) Load() (agent.Allowlist, error) {
	data, err := input.ReadState(f.path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	var stored storedAllowlist
	if err == nil {
		err = json.Unmarshal(data, &stored)
	}
	switch {
	case err != nil:
		return nil, fmt.Errorf("reading %s: %w", f.path, err)
	case stored.Version != allowlistVersion:
		return nil, fmt.Errorf("%s has version %d, but this agent supports version %d", f.path, stored.Version, allowlistVersion)
	case stored.ID != f.clusterID:
		return nil, nil
	}
	maps.DeleteFunc(stored.Members, func(_ string, entry agent.Allowed) bool { return len(entry.Addresses) == 0 })
	return stored.Members, nil
}

func (f allowlistFile) Save(list agent.Allowlist) error {
	data, err := json.Marshal(storedAllowlist{allowlistVersion, f.clusterID, list})
	if err != nil {
		return err
	}
	return durable.WriteFile(f.path, append(data, '\n'), 0o600)
}

// RestoreFirewall installs the firewall with the stored list of members, unless the agent already
// has. If the list cannot be read, the firewall admits no member until the agent has fetched it again.
func RestoreFirewall(ctx context.Context, spec cluster.Spec, d device.Device) error {
	list, err := allowlistFile{layout.Allowlist, spec.ID}.Load()
	f := plan.FirewallFor(spec, d)
	f.Members = list.Addresses()
	return errors.Join(err, firewall.Install(ctx, f))
}
