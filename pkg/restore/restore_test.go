package restore

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net/netip"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"filippo.io/age"

	"github.com/mustermetal/muster/pkg/agent"
	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/durable"
	"github.com/mustermetal/muster/pkg/election"
	"github.com/mustermetal/muster/pkg/identity"
	"github.com/mustermetal/muster/pkg/layout"
	"github.com/mustermetal/muster/pkg/member"
)

// rack has real voters, files and signatures; etcd is a few flags. test/e2e has the real one.
type rack struct {
	t       *testing.T
	ca      *identity.Authority
	servers map[string]*server
	mu      sync.Mutex
	sent    map[election.MessageKind]request
	lose    func(from, to string, m election.RestoreMessage) bool
}

type server struct {
	*Voter
	notary  Notary
	view    View
	off     bool
	stuck   error // why an opened snapshot cannot be removed
	stopped atomic.Bool
}

func (s *server) Notary() Notary                              { return s.notary }
func (s *server) InSight() []agent.Peer                       { return nil }
func (s *server) Look(context.Context) View                   { return s.view }
func (s *server) Stop(context.Context) error                  { s.stopped.Store(true); return nil }
func (s *server) Discard() error                              { return s.stuck }
func (s *server) Changed(context.Context, int64) (int, error) { return 7, nil }
func (s *server) Open(_ context.Context, from Source, _ []byte) (Unpacked, error) {
	return Unpacked{Snapshot: from.Snapshot}, nil
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func newFiles(t *testing.T) Files {
	root := t.TempDir()
	return must(Files{root, durable.WriteFile}, os.MkdirAll(root+layout.State, 0o700))
}

func idOf(name string) string { return fmt.Sprintf("%032x", name) }

func notaryOf(ca *identity.Authority, name string) Notary {
	key, caKey := must(identity.NewKey()), []byte(nil)
	if name[0] == 'c' {
		caKey = must(ca.KeyPEM())
	}
	return must(identity.ParseNotary(ca.CertPEM(), caKey, must(ca.Sign(must(identity.Request(key)), identity.Subject{Inst: idOf(name), HW: idOf(name)})), key))
}

var noon = time.Date(2027, 1, 3, 12, 0, 0, 0, time.UTC)

// newRack is a 3+2 whose cp2 and cp3 are off. x1 came later, and calls itself a founding server.
func newRack(t *testing.T) *rack {
	r := &rack{t: t, ca: must(identity.NewAuthority("spec")), servers: map[string]*server{}, sent: map[election.MessageKind]request{}}
	var members []member.Record
	for i, name := range []string{"cp1", "cp2", "cp3", "w1", "w2", "x1"} {
		s := &server{notary: notaryOf(r.ca, name), view: View{Role: member.Worker, Node: true}, off: i == 1 || i == 2}
		if i < 3 {
			s.view.Role, s.view.Data, s.view.Etcd = member.ControlPlane, true, member.EtcdStatus{Revision: 900, Index: 1200}
		}
		members = append(members, member.Record{Inst: idOf(name), HW: idOf(name), Name: name, Role: s.view.Role, Extra: i == 5, Address: netip.AddrFrom4([4]byte{10, 0, 0, byte(i + 1)})})
		s.Voter = &Voter{Files: newFiles(t), Server: s, Self: members[i], Now: func() time.Time { return noon }, Log: slog.New(slog.DiscardHandler),
			Call: func(ctx context.Context, to agent.Peer, body []byte) ([]byte, error) {
				return r.call(ctx, name, members[to.Address.As4()[3]-1].Name, body)
			}}
		s.Spec.Servers.Expect, r.servers[name] = 5, s
	}
	r.servers["w1"].view.Snapshots = []member.Snapshot{{Time: noon.Add(-time.Hour), Revision: 500, SHA256: "5f1c9a2e"}}
	for _, s := range r.servers {
		must(0, s.KeepMembers(members))
	}
	return r
}

func (r *rack) call(ctx context.Context, from, to string, body []byte) ([]byte, error) {
	var q request
	must(0, json.Unmarshal(body, &q))
	r.mu.Lock()
	r.sent[q.Message.Kind] = q
	r.mu.Unlock()
	if r.servers[to].off || r.lose != nil && r.lose(from, to, q.Message) {
		return nil, errors.New("no route")
	}
	return r.servers[to].Answer(ctx, body)
}

func (r *rack) state(name string) election.RestoreState { return must(r.servers[name].State()) }

func (r *rack) order(name string, o agent.RestoreOrder, want string) {
	r.t.Helper()
	if said := fmt.Sprint(r.servers[name].Order(r.t.Context(), o, true)); !strings.Contains(said, want) {
		r.t.Errorf("%s says %s; expected %q", name, said, want)
	}
}

func dead(names ...string) agent.RestoreOrder { return agent.RestoreOrder{Dead: names} }

// The dry run is the one in the manual.
func TestDryRun(t *testing.T) {
	r := newRack(t)
	told := strings.Join(must(r.servers["cp1"].Order(t.Context(), agent.RestoreOrder{}, false)), "\n")
	if !bytes.Contains(must(os.ReadFile("../../docs/restore.md")), []byte(told)) || len(r.sent) != 1 {
		t.Errorf("it sent %v, and docs/restore.md must show\n%s", r.sent, told)
	}
}

func TestOrder(t *testing.T) {
	key := must(age.GenerateX25519Identity())
	usual, forced := dead("cp3", "cp2"), agent.RestoreOrder{Dead: []string{"cp2", "cp3", "w2"}, Forced: true}
	withKey, older := forced, usual
	withKey.Key, older.From = []byte("# created\r\n"+key.String()+"\r\n"), "etcd-20270103T110000Z-5f1c9a2e.tar.gz.age"
	type servers = map[string]*server
	noMajority := func(s servers) {
		s["w2"].off, s["cp1"].Spec.Upkeep.Snapshots.Recipients = true, []string{key.Recipient().String()}
	}
	for _, row := range []struct {
		says   string
		order  agent.RestoreOrder
		change func(servers)
		life   uint64
	}{
		{"cp1 is restoring etcd (restore #1)", usual, nil, 1},
		{"1h0m0s ago; 7 objects", older, nil, 1},
		{"--confirm-dead cp2,cp3", dead("cp2"), nil, 0},
		{"You have confirmed that these servers are powered off: cp2,cp3.", usual, nil, 1},
		{"--confirm-dead cp2,cp3", dead(), nil, 0},
		{"--confirm-dead lists w1, which is still responding", dead("cp2", "cp3", "w1"), nil, 0},
		{"not found as a local file", agent.RestoreOrder{From: "yesterday"}, nil, 0},
		{"etcd has a leader (reported by w2,", usual, func(s servers) { s["w2"].view.Leader = "the endpoint" }, 0},
		{"cp3 is not responding, but the server is still reachable from w1", usual, func(s servers) { s["w1"].view.Seen = []string{idOf("cp3")} }, 0},
		{"cp2 may have newer data", dead("cp3"), func(s servers) { s["cp2"].off, s["cp2"].view.Etcd.Revision = false, 901 }, 0},
		{"--confirm-dead by-hand,cp2,cp3", usual, func(s servers) { s["cp1"].view.Etcd.Voters = []member.EtcdVoter{{Name: "by-hand"}} }, 0},
		{"2 of 5 founding servers are reachable", usual, noMajority, 0},
		{"not enough", usual, func(s servers) { s["w2"].notary = notaryOf(must(identity.NewAuthority("spec")), "w2") }, 0},
		{"w2: no space", usual, func(s servers) {
			s["w2"].Write = func(string, []byte, fs.FileMode) error { return errors.New("no space") }
		}, 0},
		{"use --from survivor", usual, func(s servers) { s["cp1"].view.Etcd.Revision = 0 }, 0},
		{"x1 is already restoring etcd", usual, func(s servers) { s["x1"].view.Restoring = true }, 0},
		{"must be removed: busy] <nil>", usual, func(s servers) { s["cp1"].stuck = errors.New("busy") }, 1},
		{"a worker cannot", usual, func(s servers) { s["cp1"].view = View{Role: member.Worker, Seen: []string{idOf("cp3")}} }, 0},
		{"can vote: use bootstrap restore", forced, nil, 0},
		{"requires an age identity", forced, noMajority, 0},
		{"DANGER: this restore skips the vote", withKey, noMajority, 1},
	} {
		t.Run(row.says, func(t *testing.T) {
			r := newRack(t)
			if row.change != nil {
				row.change(r.servers)
			}
			r.order("cp1", row.order, row.says)
			if stopped := r.servers["cp1"].stopped.Load(); r.state("cp1").Life.Number != row.life || r.state("x1").Life.Number != row.life || stopped != (row.life > 0) {
				t.Errorf("expected life %d; cp1 has %+v, stopped: %t", row.life, r.state("cp1"), stopped)
			}
		})
	}
}

// Whichever round is lost, the order ends, and a later one passes.
func TestOrderEnds(t *testing.T) {
	for _, round := range []election.MessageKind{election.MsgStop, election.MsgAccept} {
		r := newRack(t)
		r.lose = func(_, to string, m election.RestoreMessage) bool {
			return to == "w2" && (m.Kind == round || m.Keeps() && m.Kind == election.MsgPrepare)
		}
		r.order("cp1", dead("cp2", "cp3"), "the restore was not approved")
		r.lose, r.servers["w1"].view.Leader = nil, "the endpoint" // the others are back
		if r.order("cp1", agent.RestoreOrder{Cancel: true}, "etcd will restart"); r.state("cp1") != (election.RestoreState{Kept: 1}) {
			t.Errorf("%s was lost: %+v", round, r.state("cp1"))
		}
		r.servers["w1"].view.Leader = ""
		r.order("cp1", dead("cp2", "cp3"), "(restore #1)")
	}
}

func TestForcedOrderEndsWithoutAVote(t *testing.T) {
	r := newRack(t)
	r.servers["w2"].off = true
	must(0, r.servers["cp1"].write(layout.RestoreVote, vote{State: election.RestoreState{Stopped: true}}))
	r.order("cp1", agent.RestoreOrder{Cancel: true}, "(3 required)")
	must(0, r.servers["cp1"].write(layout.RestoreVote, vote{State: election.RestoreState{Stopped: true, Forced: true}}))
	r.order("cp1", agent.RestoreOrder{Cancel: true}, "etcd will restart")
}

// The decision of a server that nobody heard again is completed, never replaced or cancelled.
func TestUnheardDecision(t *testing.T) {
	r := newRack(t)
	r.servers["cp2"].off, r.lose = false, func(from, _ string, m election.RestoreMessage) bool {
		return from == "cp1" && m.Kind == election.MsgDecided
	}
	r.order("cp1", dead("cp3"), "(restore #1)")
	r.servers["cp1"].off = true
	r.order("cp2", agent.RestoreOrder{Cancel: true}, "may already have been approved")
	if r.order("cp2", dead("cp1", "cp3"), "an earlier restore request from cp1 was approved"); r.state("cp2") != r.state("cp1") {
		t.Errorf("%+v and %+v", r.state("cp1"), r.state("cp2"))
	}
	r.order("cp2", dead("cp1", "cp3"), "cp2 is restoring etcd (restore #2)")
}

func TestBothSidesOfACut(t *testing.T) {
	r := newRack(t)
	left := map[string]bool{"cp2": true, "x1": true}
	r.servers["cp2"].off, r.lose = false, func(from, to string, _ election.RestoreMessage) bool { return left[from] != left[to] }
	r.order("cp2", dead("cp1", "cp3"), "not enough founding servers")
	r.order("cp1", dead("cp2", "cp3"), "(restore #1)")
	// Without a vote nothing prevents the second, but it is found.
	r.order("cp2", agent.RestoreOrder{Dead: []string{"cp1", "cp3", "w1", "w2"}, Forced: true}, "(restore #1)")
	r.lose = nil
	if err := r.servers["cp2"].Learn(t.Context(), []agent.Peer{{Address: r.servers["w1"].Self.Address}}); !strings.Contains(fmt.Sprint(err), "two clusters") {
		t.Error(err)
	}
}

func TestSignatures(t *testing.T) {
	r := newRack(t)
	r.order("cp1", dead("cp2", "cp3"), "(restore #1)")
	secret := must(identity.EnrolmentAuthority(must(identity.Derive(cluster.Secret(strings.Repeat("s", 32)), "spec"))))
	endorse := func(q *request) { q.Endorsement = r.servers["cp1"].notary.Endorse(encode(q.Message)) }
	for what, change := range map[string]func(*request){
		"a vote too few":       func(q *request) { q.Votes = q.Votes[1:] },
		"one vote twice":       func(q *request) { q.Votes[0] = q.Votes[1] },
		"promises for votes":   func(q *request) { q.Votes = r.sent[election.MsgStop].Votes },
		"a stop without votes": func(q *request) { *q = r.sent[election.MsgStop]; q.Votes = nil },
		"another value":        func(q *request) { q.Message.Value.Token = "other"; endorse(q) },
		"forced by a worker": func(q *request) {
			q.Message.Forced = true
			q.Endorsement = r.servers["w1"].notary.Sign(encode(q.Message))
		},
		"forced by the secret": func(q *request) {
			q.Message.Forced = true
			q.Endorsement = notaryOf(secret, "cp1").Endorse(encode(q.Message))
		},
		"a vote by the secret": func(q *request) { q.Votes[0] = notaryOf(secret, "cp3").Sign(voteFor(q.Message, election.MsgAccept)) },
	} {
		q := r.sent[election.MsgDecided]
		q.Votes = slices.Clone(q.Votes)
		change(&q)
		if _, err := r.servers["cp2"].Answer(t.Context(), encode(q)); !errors.Is(err, agent.ErrRefused) || r.state("cp2") != (election.RestoreState{}) {
			t.Errorf("%s: %v, %+v", what, err, r.state("cp2"))
		}
	}
	cp2 := r.servers["cp2"]
	if s := Latest(t.Context(), cp2.Call, cp2.notary, []agent.Peer{{Address: r.servers["w2"].Self.Address}}, r.state("cp2")); s != r.state("cp1") {
		t.Errorf("one worker's word gives %+v", s)
	}
}

// No torn or changed file reads as another state.
func TestTornVote(t *testing.T) {
	f, want := newFiles(t), election.RestoreState{Kept: 3, Stopped: true}
	must(0, f.write(layout.RestoreVote, vote{State: want}))
	whole := must(os.ReadFile(f.Root + layout.RestoreVote))
	for i := range whole {
		flipped := bytes.Clone(whole)
		flipped[i] ^= 1
		for _, data := range [][]byte{whole[:i], flipped} {
			must(0, os.WriteFile(f.Root+layout.RestoreVote, data, 0o600))
			if got, err := f.State(); err == nil && got != want {
				t.Errorf("%q reads as %+v", data, got)
			}
		}
	}
}
