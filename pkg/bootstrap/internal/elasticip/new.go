package elasticip

import (
	"context"

	"github.com/mustermetal/muster/pkg/bootstrap/internal/seam"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/session"
)

// Deps are the dependencies for holding Elastic IPs.
type Deps struct {
	Network seam.Network
	Speaker seam.Speaker
	Health  seam.Health
	Pods    seam.StaticPods
	// StopSpeaker withdraws all announcements and stops the built-in speaker.
	StopSpeaker func(context.Context) error
	// StopLink hands over the addresses on the link and stops muster-link.service.
	StopLink func(context.Context) error
	// EtcdDiverged reports whether this member's data differs from the majority's.
	EtcdDiverged func(context.Context) bool
}

// New returns the holder of this server's Elastic IPs.
func New(s *session.Session, d Deps) *Holder {
	return &Holder{Session: s, network: d.Network, speaker: d.Speaker, health: d.Health, pods: d.Pods, stopSpeaker: d.StopSpeaker, stopLink: d.StopLink, etcdDiverged: d.EtcdDiverged}
}
