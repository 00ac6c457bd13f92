package machine

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"

	"github.com/mustermetal/muster/pkg/bootstrap"
	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/durable"
	"github.com/mustermetal/muster/pkg/election"
	"github.com/mustermetal/muster/pkg/identity"
	"github.com/mustermetal/muster/pkg/input"
	"github.com/mustermetal/muster/pkg/kubeadm"
	"github.com/mustermetal/muster/pkg/layout"
	"github.com/mustermetal/muster/pkg/machine/internal/keys"
	"github.com/mustermetal/muster/pkg/restore"
	"github.com/mustermetal/muster/pkg/rpc"
)

// ReplaceEtcdData is the work of muster-restore.service. It restores nothing but what was decided.
func ReplaceEtcdData(ctx context.Context, order string) error {
	var o kubeadm.EtcdOrder
	data, err := input.ReadState(order)
	if err = cmp.Or(err, json.Unmarshal(data, &o)); err != nil {
		return fmt.Errorf("the agent has not requested a restore (%w); to restore etcd, run bootstrap restore", err)
	}
	if s, err := restoreFiles.State(); o.Database != "" && (err != nil || s.Life != o.Life) {
		return cmp.Or(err, fmt.Errorf("restore #%d does not match the approved restore", o.Life.Number))
	}
	return o.Do(ctx, "/", containers().Etcdutl, durable.Flush)
}

// AddRestoreTraces adds what the kubelet of a control plane goes by. It asks the other servers,
// as it may start before the agent. Without a cluster file it goes by this disk alone.
func AddRestoreTraces(ctx context.Context, c cluster.Cluster, t *bootstrap.Traces) error {
	if !kubeadm.HasEtcd("/") {
		return nil
	}
	s, err := restoreFiles.State()
	entries, unread := durable.ReadJournal(layout.Journal)
	if t.Stopped = s.Stopped; err != nil || unread == nil && !isNode(layout.Journal) && durable.Last(entries, bootstrap.StepRebuild) == "" {
		return err // it joins the etcd that runs now
	}
	outlived := func() bool {
		return s.Life.Number > 0 && durable.Last(entries, bootstrap.StepLife(s.Life)) != durable.Done
	}
	if !s.Stopped && !outlived() && t.State != nil {
		if calls, err := callsOfUnit(c, *t.State); err == nil {
			s = restore.Latest(ctx, calls.Restore, keys.Notary(layout.PKI, false), bootstrap.Informants(restoreFiles.Members(), nil, t.State.Inst, true), s)
		}
	}
	if outlived() {
		t.RestoredBy = s.Life.Name
	}
	return nil
}

// callsOfUnit has the keys of the agent, and changes none of its files.
func callsOfUnit(c cluster.Cluster, s election.State) (calls, error) {
	secrets, err := keys.Derive(c)
	if err != nil {
		return calls{}, err
	}
	knock, err := keys.EnrolmentRing(secrets[0], secrets, identity.Subject{Inst: s.Inst, HW: s.Hardware.HW})
	t := keys.ClientOnly(layout.PKI)
	return calls{Client: rpc.NewClient(c.Spec.Ports.Agents, t.AgentClientConfig, keys.Identify), enrolment: rpc.NewClient(c.Spec.Ports.Enrolment, knock.ClientConfig, keys.Identify), trust: t}, err
}
