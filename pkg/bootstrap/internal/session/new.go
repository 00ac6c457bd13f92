package session

import (
	"log/slog"
	"time"

	"github.com/mustermetal/muster/pkg/bootstrap/internal/seam"
	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/member"
)

// Deps are the adapters that every feature shares.
type Deps struct {
	Cluster cluster.Cluster
	Log     *slog.Logger
	Now     func() time.Time
	Notify  func(status string) // sets systemd's STATUS=
	Tell    func(member.Notice) // called when a phase begins; it must not block

	Host      seam.Host
	Clock     seam.Clock
	Journal   seam.Journal
	Directory seam.Directory
	Authority seam.Authority
	TPM       seam.TPM
	Disk      NodeDisk
}

// New returns the session of one run of the agent.
func New(d Deps) *Session {
	s := &Session{Cluster: d.Cluster, Log: d.Log, Now: d.Now, Board: newBoard(d.Log, d.Notify, d.Now), Absences: &Absences{}, disk: d.Disk}
	s.Board.onEnter = func() { d.Tell(member.NoticeOf(d.Cluster.Metadata.Name, s.Board.Read())) }
	s.Directory = &LocalDirectory{Session: s, DB: d.Directory, Authority: d.Authority, Changed: make(chan struct{}, 1)}
	s.Registration = &Registration{Session: s, journal: d.Journal, Enroller: &Enroller{Session: s, tpm: d.TPM}}
	s.Clocks = &Clocks{Session: s, local: d.Clock}
	s.Preparation = &HostPreparation{Session: s, host: d.Host, Done: make(chan struct{}), attempted: make(chan struct{}), busy: make(chan struct{}, 1)}
	s.ControlPlaneLock = &ControlPlaneLock{Session: s}
	return s
}
