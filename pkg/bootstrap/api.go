package bootstrap

import (
	"github.com/mustermetal/muster/pkg/agent"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/apply"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/etcdrestore"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/membership"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/routing"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/seam"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/session"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/status"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/upkeep"
	"github.com/mustermetal/muster/pkg/election"
	"github.com/mustermetal/muster/pkg/member"
)

// This file keeps the exported names of features that live in packages under internal/.

// The adapters that the agent needs, and the values that they exchange.
type (
	Addons            = seam.Addons
	Admission         = seam.Admission
	Admissions        = seam.Admissions
	Asked             = seam.Asked
	Assigner          = seam.Assigner
	Authority         = seam.Authority
	CARenewal         = seam.CARenewal
	Calls             = seam.Calls
	Certificates      = seam.Certificates
	Clock             = seam.Clock
	ClusterCAs        = seam.ClusterCAs
	ClusterUpkeep     = seam.ClusterUpkeep
	Defragmenter      = seam.Defragmenter
	Directory         = seam.Directory
	DirectoryRun      = seam.DirectoryRun
	DirectoryUnit     = seam.DirectoryUnit
	DiskSpace         = seam.DiskSpace
	Doctor            = seam.Doctor
	Encryption        = seam.Encryption
	Etcd              = seam.Etcd
	EtcdData          = seam.EtcdData
	Exchange          = seam.Exchange
	Fabric            = seam.Fabric
	Firewall          = seam.Firewall
	Flags             = seam.Flags
	Gossip            = seam.Gossip
	Health            = seam.Health
	Host              = seam.Host
	JoinTurns         = seam.JoinTurns
	Journal           = seam.Journal
	Kubeadm           = seam.Kubeadm
	Kubernetes        = seam.Kubernetes
	Link              = seam.Link
	MemberKeys        = seam.MemberKeys
	Metadata          = seam.Metadata
	Network           = seam.Network
	Nodes             = seam.Nodes
	Outward           = seam.Outward
	Patient           = seam.Patient
	Peer              = seam.Peer
	Program           = seam.Program
	Programs          = seam.Programs
	RestoreReconciler = seam.RestoreReconciler
	RestoreVote       = seam.RestoreVote
	Restorer          = seam.Restorer
	Revisions         = seam.Revisions
	Rows              = seam.Rows
	Saved             = seam.Saved
	Search            = seam.Search
	Self              = seam.Self
	ServerNames       = seam.ServerNames
	ServiceWatch      = seam.ServiceWatch
	Settled           = seam.Settled
	Snapshots         = seam.Snapshots
	Speaker           = seam.Speaker
	SpeakerState      = seam.SpeakerState
	Specs             = seam.Specs
	StateStore        = seam.StateStore
	StaticPods        = seam.StaticPods
	System            = seam.System
	TPM               = seam.TPM
	Trust             = seam.Trust
	Turn              = seam.Turn
	Turns             = seam.Turns
	Upgrades          = seam.Upgrades
	Upkeep            = seam.Upkeep
)

// Arguments and results of the methods of [Server].
type (
	Archive      = status.Archive
	KeptSnapshot = upkeep.KeptSnapshot
	LeaveOrder   = membership.LeaveOrder
	Revision     = apply.Revision
	Rotation     = upkeep.Rotation
	Swept        = status.Swept
	UpgradeOrder = apply.UpgradeOrder
)

// Steps in the journal (docs/formats.md).
const (
	StepControlPlane = session.StepControlPlane
	StepWorker       = session.StepWorker
	StepSealed       = session.StepSealed
	StepLeaving      = membership.StepLeaving
	StepLeft         = membership.StepLeft
	StepRebuild      = etcdrestore.StepRebuild
)

// Orders for [Server.Leaving].
const (
	OrderDrain = membership.OrderDrain
	OrderLeave = membership.OrderLeave
)

const (
	// WithdrawHead is the withdrawal delay: the time between withdrawing a route and removing its address.
	WithdrawHead = routing.WithdrawHead
	// SnapshotPatience is the timeout of each step of a snapshot of a small database.
	SnapshotPatience = upkeep.SnapshotTimeout
	// SweepBatch is the largest number of servers in one call of [Server.Sweep].
	SweepBatch = status.SweepBatch
)

// ErrInvalid reports that the input of an apply is invalid in itself.
var ErrInvalid = apply.ErrInvalid

// Permanent marks an error that no retry can fix. The agent stops trying and keeps serving its status.
func Permanent(err error) error { return session.Permanent(err) }

// StepLife is the journal step that records that this server no longer uses data from before a restore.
func StepLife(l election.Life) string { return etcdrestore.StepLife(l) }

// StepLifeDone is the journal step that records that this server has finished its part of a restore.
func StepLifeDone(l election.Life) string { return etcdrestore.StepLifeDone(l) }

// Informants returns the peers to ask whether a restore was decided.
func Informants(members []member.Record, inSight []Peer, self string, controlPlane bool) []agent.Peer {
	return etcdrestore.Informants(members, inSight, self, controlPlane)
}

// MergeSnapshots lists each snapshot once, newest first, with the servers that store it.
func MergeSnapshots(on map[string][]member.Snapshot) []KeptSnapshot { return upkeep.MergeSnapshots(on) }
