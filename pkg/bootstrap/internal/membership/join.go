package membership

import (
	"context"
	"encoding/json"
	"fmt"
	"net/netip"
	"time"

	"github.com/mustermetal/muster/pkg/agent"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/seam"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/session"
	"github.com/mustermetal/muster/pkg/member"
)

// joinServer lets other servers into Kubernetes: their turn, the keys of the CAs for control
// planes, and the token.
type joinServer struct {
	*session.Session
	etcd       seam.Etcd
	nodes      memberNodes
	kubernetes joinAPI
}

// Authorities seals the CAs to the caller's key, if the directory calls it a
// control plane.
func (s *joinServer) Authorities(ctx context.Context, from agent.Caller, r agent.AuthoritiesRequest) (agent.AuthoritiesReply, error) {
	var reply agent.AuthoritiesReply
	row, err := s.Directory.Member(ctx, from)
	if err != nil {
		return reply, err
	}
	if row.Role != member.ControlPlane {
		return reply, fmt.Errorf("the directory says that %s is a %s; CA keys go to control planes only: %w", row.Name, row.Role, agent.ErrRefused)
	}
	if err := s.Directory.CheckCurrent(ctx); err != nil { // a directory that was given up may call others so
		return reply, err
	}
	runs, err := session.ReadKubeadmConfig(ctx, s.Directory.Authority)
	if err != nil {
		return reply, err
	}
	if reply.Kubernetes = runs.Version; runs.Encrypts() && !r.Encryption {
		return reply, fmt.Errorf("this cluster encrypts Secrets, and the agent of %s is of an earlier release, whose API server would not get the key: boot it with new user-data, made by the release that the cluster runs: %w", row.Name, agent.ErrRefused)
	}
	if keys := s.Fabric.Keys.State(); (keys.Closed || keys.CA > 0) && !r.Encryption {
		return reply, fmt.Errorf("the agent of %s is of an earlier release, which knows neither a closed door nor a new agent CA, so it cannot be a control plane here: boot it with new user-data: %w", row.Name, agent.ErrRefused)
	}
	b := session.CABundle{Version: session.CABundleVersion}
	if b.Authorities, err = s.kubernetes.Authorities(); err != nil {
		return reply, err
	}
	if b.AgentCA, err = s.Fabric.Trust.AgentCA(); err != nil {
		return reply, err
	}
	plain, err := json.Marshal(b)
	if err != nil {
		return reply, fmt.Errorf("encoding the CAs: %w", err)
	}
	reply.Sealed, err = s.Fabric.Trust.Seal(r.PublicKey, plain)
	if err == nil {
		s.Log.Info("CAs handed over", "to", row.Name)
	}
	return reply, err
}

// AcquireJoin gives the turn to join to one control plane at a time.
func (s *joinServer) AcquireJoin(ctx context.Context, from agent.Caller) (agent.JoinTurn, error) {
	db, err := s.Directory.Open()
	if err != nil {
		return agent.JoinTurn{}, err
	}
	row, err := s.Directory.Member(ctx, from)
	if err != nil {
		return agent.JoinTurn{}, err
	}
	if row.Role != member.ControlPlane {
		return agent.JoinTurn{}, fmt.Errorf("%s is a %s; only control planes take turns: %w", row.Name, row.Role, agent.ErrRefused)
	}
	turn, err := db.AcquireJoin(ctx, from.Inst)
	if err == nil && turn.Granted {
		err = s.DropLearners(ctx, row)
	}
	turn.Holder = s.Directory.NameOf(ctx, turn.Holder)
	return turn, err
}

// DropLearners makes room in etcd for the one whose turn it is: a server that died
// for good while it joined would hold the learner's place for ever.
func (s *joinServer) DropLearners(ctx context.Context, turn member.Member) error {
	k := s.etcd
	members, err := k.EtcdLearners(ctx)
	if err == nil && len(staleLearners(members, turn.Name, turn.Address)) > 0 {
		// The etcd here may not have heard yet that the learner got its vote. It has
		// when it has answered a question to the majority.
		if _, err = k.EtcdHas(ctx, turn.Name, turn.Address); err == nil {
			members, err = k.EtcdLearners(ctx)
		}
	}
	if err != nil {
		return fmt.Errorf("the members of etcd are not known here: %w: %w", err, agent.ErrNotReady)
	}
	for _, x := range staleLearners(members, turn.Name, turn.Address) {
		s.Log.Warn("an etcd learner leaves: its server lost the turn to join", "name", x.Name, "address", x.Address, "turn", turn.Name)
		if err := k.RemoveEtcdMember(ctx, x.ID); err != nil {
			return fmt.Errorf("taking out the etcd learner of %s (%s), which lost its turn to join: %w: %w", x.Name, x.Address, err, agent.ErrNotReady)
		}
	}
	return nil
}

// RenewJoin shows that the holder is alive.
func (s *joinServer) RenewJoin(ctx context.Context, from agent.Caller, turn agent.JoinTurn) error {
	db, err := s.Directory.Open()
	if err != nil {
		return err
	}
	return db.RenewJoin(ctx, from.Inst, turn.Token)
}

// ReleaseJoin gives the turn back.
func (s *joinServer) ReleaseJoin(ctx context.Context, from agent.Caller, turn agent.JoinTurn) error {
	db, err := s.Directory.Open()
	if err != nil {
		return err
	}
	return db.ReleaseJoin(ctx, from.Inst, turn.Token)
}

// JoinMaterial makes a bootstrap token for a server with a row.
func (s *joinServer) JoinMaterial(ctx context.Context, from agent.Caller) (agent.JoinMaterial, error) {
	var out agent.JoinMaterial
	row, err := s.Directory.Member(ctx, from)
	if err != nil {
		return out, err
	}
	const patience = 5 * time.Second
	probe, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	if err := s.kubernetes.Healthy(probe); err != nil {
		return out, fmt.Errorf("the API server of %s: %w: %w", s.Self.Node.Name, err, agent.ErrNotReady)
	}
	if err := isNode(ctx, s.nodes, from, row.Name, row.Address); err != nil {
		return out, err
	}
	if err := s.vouch(ctx, s.Directory.DB, from.Inst); err != nil {
		return out, err
	}
	if row.Role == member.ControlPlane {
		has, err := s.etcd.EtcdHas(ctx, row.Name, row.Address)
		if err != nil {
			return out, fmt.Errorf("whether etcd has a member at %s is not known here: %w: %w", row.Address, err, agent.ErrNotReady)
		}
		out.EtcdGone = !has
	}
	if out.CA, err = s.kubernetes.CA(); err != nil {
		return out, err
	}
	runs, err := session.ReadKubeadmConfig(ctx, s.Directory.Authority)
	if err != nil {
		return out, err
	}
	out.Kubernetes, out.Encryption = runs.Version, row.Role == member.ControlPlane && runs.Encrypts()
	out.Token, err = s.kubernetes.JoinToken(ctx, row.Name)
	if err == nil {
		s.Log.Info("join material given", "to", row.Name)
	}
	return out, err
}

// vouch is the last check before a server joins Kubernetes: Kubernetes has its
// record, so that a directory that is lost then knows it again; and the directory
// that gave it the row is the one that stands. So an older generation, even with a
// majority of its own, lets nobody in.
func (s *joinServer) vouch(ctx context.Context, db seam.Directory, inst string) error {
	if err := s.Directory.CheckCurrent(ctx); err != nil {
		return err
	}
	records, err := db.Records(ctx)
	if err != nil {
		return err
	}
	for _, r := range records {
		if r.Inst == inst && !r.Removed {
			return s.Directory.Authority.Mirror(ctx, []member.Record{r})
		}
	}
	return fmt.Errorf("instance %s has no row in the directory: ask for a role first: %w", inst, agent.ErrRefused)
}

// joinsPause lies between two watches for the kubelets of servers that join. A server
// waits for its certificate meanwhile, so it is short.
const joinsPause = 500 * time.Millisecond

// approveJoins belongs to a control plane's duty: each of them answers the kubelets of
// all servers that join, since the one that gave a token may be gone when it is used.
func (k *DirectoryRunner) approveJoins(ctx context.Context) {
	said := ""
	for session.Sleep(ctx, joinsPause) == nil {
		if !k.HasNode() {
			continue
		}
		text := ""
		if err := k.kubernetes.ApproveJoins(ctx); err != nil && ctx.Err() == nil {
			text = err.Error()
		}
		if text != "" && !session.EqualIgnoringTimes(text, said) { // an API server may be down for hours
			k.Log.Info("servers that join wait for the approval of another control plane", "error", text)
		}
		said = text
	}
}

// isNode is nil when there is no node of a name, or it is where the caller is: there the
// call comes from, or the directory has it. A server with several networks may call from
// any of its addresses.
func isNode(ctx context.Context, nodes memberNodes, from agent.Caller, node string, row netip.Addr) error {
	at, err := nodes.NodeAt(ctx, node)
	if err != nil {
		return fmt.Errorf("whether there is a node %s already is not known here: %w: %w", node, err, agent.ErrNotReady)
	}
	if at.IsValid() && at != from.Address && at != row {
		return fmt.Errorf("%w: the cluster has a node %s at %s, and this call came from %s: give the server another hostname, or, if that node is gone for good: kubectl delete node %s",
			agent.ErrRefused, node, at, from.Address, node)
	}
	return nil
}
