package bootstrap

import (
	"log/slog"
	"time"

	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/member"
)

// sessionDeps are the adapters that every feature shares.
type sessionDeps struct {
	Cluster cluster.Cluster
	Log     *slog.Logger
	Now     func() time.Time
	Notify  func(status string) // systemd's STATUS=
	Tell    func(member.Notice) // called when a phase begins; it must not block

	Host      Host
	Clock     Clock
	Journal   Journal
	Directory Directory
	Authority Authority
	TPM       TPM
	Disk      nodeDisk
}

// newSession returns the session of one run of the agent.
func newSession(d sessionDeps) *session {
	s := &session{cluster: d.Cluster, log: d.Log, now: d.Now, board: newStatusBoard(d.Log, d.Notify, d.Now), absences: &absences{}, disk: d.Disk}
	s.board.entered = func() { d.Tell(member.NoticeOf(d.Cluster.Metadata.Name, s.board.read())) }
	s.directory = &ownDirectory{session: s, db: d.Directory, authority: d.Authority, news: make(chan struct{}, 1)}
	s.registration = &registration{session: s, journal: d.Journal, knocker: &knocker{session: s, tpm: d.TPM}}
	s.clocks = &clocks{session: s, own: d.Clock}
	s.preparation = &hostPreparation{session: s, host: d.Host, done: make(chan struct{})}
	s.planeTurn = &planeTurn{session: s}
	return s
}
