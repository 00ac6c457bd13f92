package allowlist

import (
	"context"
	"fmt"
	"slices"

	"github.com/mustermetal/muster/pkg/agent"
)

// maxUnconfirmed is the size of the list up to which callers are added without the directory.
const maxUnconfirmed = 2000

// Allowlist records the caller's addresses and returns the changes to its list.
//
// While its directory is unavailable, a control plane admits every caller, all of which have an agent
// certificate. Otherwise one that was offline while another joined would block the replica that it
// needs for a quorum, and could never learn of it.
func (k *Keeper) Allowlist(_ context.Context, from agent.Caller, r agent.AllowlistRequest) (agent.AllowlistReply, error) {
	if !k.Cluster.Spec.Network.PublicNodes() || !k.IsControlPlane() {
		return agent.AllowlistReply{}, fmt.Errorf("this server is not a control plane with a public node address: %w", agent.ErrNotReady)
	}
	if err := checkAddresses(r.Addresses); err != nil {
		return agent.AllowlistReply{}, fmt.Errorf("%w: %w", agent.ErrRefused, err)
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	entry, listed := k.current.list[from.Inst]
	if !slices.Equal(entry.Addresses, r.Addresses) {
		k.wanted = true
		if listed || !k.derived && len(k.current.list)+len(k.reported) < maxUnconfirmed {
			entry.Addresses = r.Addresses
			k.reported[from.Inst] = entry
		}
	}
	if !k.derived {
		return agent.AllowlistReply{}, fmt.Errorf("the directory on this server is unavailable: %w", agent.ErrNotReady)
	}
	reply := replyFor(r.Known, k.current, k.history)
	reply.Listed = listed
	return reply, nil
}
