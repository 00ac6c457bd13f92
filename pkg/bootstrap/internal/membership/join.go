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

// JoinServer serves the requests of servers that are joining Kubernetes: the join turn, the CA keys
// for control planes, and bootstrap tokens.
type JoinServer struct {
	*session.Session
	etcd       seam.Etcd
	nodes      memberNodes
	kubernetes joinAPI
}

// Authorities returns the CAs, encrypted to the caller's key. The caller must be listed in the
// directory as a control plane.
func (s *JoinServer) Authorities(ctx context.Context, from agent.Caller, r agent.AuthoritiesRequest) (agent.AuthoritiesReply, error) {
	var reply agent.AuthoritiesReply
	row, err := s.Directory.Member(ctx, from)
	if err != nil {
		return reply, err
	}
	if row.Role != member.ControlPlane {
		return reply, fmt.Errorf("%s is registered as a %s; CA keys are only sent to control planes: %w", row.Name, row.Role, agent.ErrRefused)
	}
	if err := s.Directory.CheckCurrent(ctx); err != nil { // an abandoned generation may have stale roles
		return reply, err
	}
	config, err := session.ReadKubeadmConfig(ctx, s.Directory.Authority)
	if err != nil {
		return reply, err
	}
	if reply.Kubernetes = config.Version; config.Encrypts() && !r.Encryption {
		return reply, fmt.Errorf("this cluster encrypts Secrets, but the agent on %s is too old to configure the encryption key; boot the server with user-data rendered by the cluster's muster release: %w", row.Name, agent.ErrRefused)
	}
	if keys := s.Fabric.Keys.State(); (keys.Closed || keys.CA > 0) && !r.Encryption {
		return reply, fmt.Errorf("%s cannot join as a control plane: its agent is too old to support a closed join policy or a rotated agent CA; boot the server with new user-data: %w", row.Name, agent.ErrRefused)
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
		s.Log.Info("CA keys sent", "to", row.Name)
	}
	return reply, err
}

// AcquireJoin grants the join turn to one control plane at a time.
func (s *JoinServer) AcquireJoin(ctx context.Context, from agent.Caller) (agent.JoinTurn, error) {
	db, err := s.Directory.Open()
	if err != nil {
		return agent.JoinTurn{}, err
	}
	row, err := s.Directory.Member(ctx, from)
	if err != nil {
		return agent.JoinTurn{}, err
	}
	if row.Role != member.ControlPlane {
		return agent.JoinTurn{}, fmt.Errorf("%s is a %s; only control planes can acquire the join turn: %w", row.Name, row.Role, agent.ErrRefused)
	}
	turn, err := db.AcquireJoin(ctx, from.Inst)
	if err == nil && turn.Granted {
		err = s.DropLearners(ctx, row)
	}
	turn.Holder = s.Directory.NameOf(ctx, turn.Holder)
	return turn, err
}

// DropLearners removes stale etcd learners to make room for the holder of the join turn. Otherwise a
// server that failed permanently while joining would occupy the only learner slot forever.
func (s *JoinServer) DropLearners(ctx context.Context, turn member.Member) error {
	k := s.etcd
	members, err := k.EtcdLearners(ctx)
	if err == nil && len(staleLearners(members, turn.Name, turn.Address)) > 0 {
		// The local etcd member may not have seen the learner's promotion yet. It is up to date after
		// a quorum read.
		if _, err = k.EtcdHas(ctx, turn.Name, turn.Address); err == nil {
			members, err = k.EtcdLearners(ctx)
		}
	}
	if err != nil {
		return fmt.Errorf("cannot list etcd members: %w: %w", err, agent.ErrNotReady)
	}
	for _, x := range staleLearners(members, turn.Name, turn.Address) {
		s.Log.Warn("removing a stale etcd learner: the joining server no longer holds the join turn", "name", x.Name, "address", x.Address, "turn", turn.Name)
		if err := k.RemoveEtcdMember(ctx, x.ID); err != nil {
			return fmt.Errorf("cannot remove the stale etcd learner %s (%s), whose server no longer holds the join turn: %w: %w", x.Name, x.Address, err, agent.ErrNotReady)
		}
	}
	return nil
}

// RenewJoin extends the caller's join turn.
func (s *JoinServer) RenewJoin(ctx context.Context, from agent.Caller, turn agent.JoinTurn) error {
	db, err := s.Directory.Open()
	if err != nil {
		return err
	}
	return db.RenewJoin(ctx, from.Inst, turn.Token)
}

// ReleaseJoin releases the caller's join turn.
func (s *JoinServer) ReleaseJoin(ctx context.Context, from agent.Caller, turn agent.JoinTurn) error {
	db, err := s.Directory.Open()
	if err != nil {
		return err
	}
	return db.ReleaseJoin(ctx, from.Inst, turn.Token)
}

// JoinMaterial creates a bootstrap token for a server that is listed in the directory.
func (s *JoinServer) JoinMaterial(ctx context.Context, from agent.Caller) (agent.JoinMaterial, error) {
	var out agent.JoinMaterial
	row, err := s.Directory.Member(ctx, from)
	if err != nil {
		return out, err
	}
	const timeout = 5 * time.Second
	probe, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	if err := s.kubernetes.Healthy(probe); err != nil {
		return out, fmt.Errorf("the API server on %s is unhealthy: %w: %w", s.Self.Node.Name, err, agent.ErrNotReady)
	}
	if err := checkNodeAddress(ctx, s.nodes, from, row.Name, row.Address); err != nil {
		return out, err
	}
	if err := s.recordBeforeJoin(ctx, s.Directory.DB, from.Inst); err != nil {
		return out, err
	}
	if row.Role == member.ControlPlane {
		has, err := s.etcd.EtcdHas(ctx, row.Name, row.Address)
		if err != nil {
			return out, fmt.Errorf("cannot check for an etcd member at %s: %w: %w", row.Address, err, agent.ErrNotReady)
		}
		out.EtcdGone = !has
	}
	if out.CA, err = s.kubernetes.CA(); err != nil {
		return out, err
	}
	config, err := session.ReadKubeadmConfig(ctx, s.Directory.Authority)
	if err != nil {
		return out, err
	}
	out.Kubernetes, out.Encryption = config.Version, row.Role == member.ControlPlane && config.Encrypts()
	out.Token, err = s.kubernetes.JoinToken(ctx, row.Name)
	if err == nil {
		s.Log.Info("join token issued", "to", row.Name)
	}
	return out, err
}

// recordBeforeJoin is the last check before a server joins Kubernetes. It mirrors the server's record
// to Kubernetes, so that a rebuilt directory includes it, and verifies that this directory is the
// current generation. An older generation therefore cannot admit a server, even if it has its own
// quorum.
func (s *JoinServer) recordBeforeJoin(ctx context.Context, db seam.Directory, inst string) error {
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
	return fmt.Errorf("instance %s not found in the directory; it must request a role first: %w", inst, agent.ErrRefused)
}

// approveJoinsInterval is the delay between two watches for the CSRs of joining kubelets. It is short
// because a joining server is blocked until it has its certificate.
const approveJoinsInterval = 500 * time.Millisecond

// approveJoins approves the kubelet CSRs of joining servers. Every control plane does this for all
// servers, because the one that issued a token may be down by the time the token is used.
func (dr *DirectoryRunner) approveJoins(ctx context.Context) {
	lastLogged := ""
	for session.Sleep(ctx, approveJoinsInterval) == nil {
		if !dr.HasNode() {
			continue
		}
		text := ""
		if err := dr.kubernetes.ApproveJoins(ctx); err != nil && ctx.Err() == nil {
			text = err.Error()
		}
		if text != "" && !session.EqualIgnoringTimes(text, lastLogged) { // an API server may be down for hours
			dr.Log.Info("cannot approve kubelet CSRs; joining servers must wait for another control plane", "error", text)
		}
		lastLogged = text
	}
}

// checkNodeAddress returns an error if a Node with this name belongs to another server. The Node is
// the caller's if it has the request's source address or the address in the directory (row): a
// multi-homed server may connect from any of its addresses.
func checkNodeAddress(ctx context.Context, nodes memberNodes, from agent.Caller, node string, row netip.Addr) error {
	at, err := nodes.NodeAt(ctx, node)
	if err != nil {
		return fmt.Errorf("cannot check whether node %s already exists: %w: %w", node, err, agent.ErrNotReady)
	}
	if at.IsValid() && at != from.Address && at != row {
		return fmt.Errorf("%w: node %s already exists at %s, but this request came from %s; change the server's hostname or, if that node is permanently gone, run kubectl delete node %s",
			agent.ErrRefused, node, at, from.Address, node)
	}
	return nil
}
