package formation

import (
	"context"
	"errors"
	"fmt"

	"github.com/mustermetal/muster/pkg/bootstrap/internal/session"
	"github.com/mustermetal/muster/pkg/election"
	"github.com/mustermetal/muster/pkg/layout"
	"github.com/mustermetal/muster/pkg/member"
	"github.com/mustermetal/muster/pkg/plan"
)

// missingFirewall returns why this server must not start kubeadm yet, or nil. It never holds up an
// existing node, because stopping one could cost the cluster its quorum.
func missingFirewall(s *session.Session) error {
	want := plan.FirewallFor(s.Cluster.Spec, s.Self.Device)
	if !want.Wanted() || s.HasNode() {
		return nil
	}
	have := s.Board.Read().Network.Firewall
	switch {
	case have.State == "":
		return errors.New("the firewall is being installed")
	case have.State == member.FirewallOn:
		return nil
	case have.State == member.FirewallOff && have.Reason == want.Why:
		// The table protects only the metadata service. A failure would extend the reason.
		return nil
	}
	// The server that restores the cluster adopts no revision, and no control plane could accept one.
	if vote, err := s.Fabric.Restore.State(); err == nil && vote.Life.Inst == s.Self.Inst {
		return fmt.Errorf("kubeadm will not start without the firewall: %s (the setting cannot be changed during a restore, so repair the firewall on this server)", have.Reason)
	}
	howToChange := "edit " + layout.ClusterFile + " on this server and run systemctl restart muster"
	if s.Fence.Decree().Phase == election.PhaseSealed {
		howToChange = "run bootstrap apply on a control plane"
	}
	return fmt.Errorf("kubeadm will not start without the firewall: %s (to change the setting, %s)", have.Reason, howToChange)
}

// AwaitFirewall blocks until the planned firewall is installed, so that Kubernetes never starts with
// unprotected ports.
func (n *NodeBuilder) AwaitFirewall(ctx context.Context) error {
	if missingFirewall(n.Session) == nil {
		return nil
	}
	n.Board.Enter(member.Preparing)
	return n.Board.WaitFor(ctx, "the firewall to be installed", func(context.Context) error { return missingFirewall(n.Session) })
}
