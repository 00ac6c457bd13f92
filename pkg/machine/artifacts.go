package machine

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"net/http"
	"os"
	"runtime"
	"slices"
	"sync/atomic"
	"time"

	"github.com/mustermetal/muster/pkg/agent"
	"github.com/mustermetal/muster/pkg/artifact"
	"github.com/mustermetal/muster/pkg/bootstrap"
	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/host"
	"github.com/mustermetal/muster/pkg/internal/egress"
	"github.com/mustermetal/muster/pkg/internal/share"
	"github.com/mustermetal/muster/pkg/layout"
	"github.com/mustermetal/muster/pkg/rpc"
)

// artifacts is the cache of this server, and where it gets what it lacks.
type artifacts struct {
	*artifact.Store                                      // of Kubernetes, and archives of images
	agents          *artifact.Store                      // programs of the agent
	versions        *artifact.Store                      // of Kubernetes, for upgrades
	runtime         *artifact.Store                      // the same cache as Store, without the coordination of booting servers
	sources         []func(sum string) (*os.File, error) // of what other servers may fetch here
	pinned          map[string]bool                      // the sha256 of every file that the enrolment port may send
	joining         bool
	linked          chan struct{} // closed when known may be called
	known           func() []agent.Peer
	call            *rpc.Client
	attempts        atomic.Uint32 // at asking them
	waited          atomic.Bool   // a joining server waits for them only once
}

func newArtifacts(c cluster.Cluster, log *slog.Logger) *artifacts {
	a := &artifacts{joining: c.Spec.Join.CA != "", linked: make(chan struct{})}
	mirrors := egress.Client(c.Spec, toMirrors())
	in := func(dir string) *artifact.Store {
		return &artifact.Store{Dir: dir, Baked: ownPrefix().BakedArtifacts(), Arch: runtime.GOARCH, Peers: a.peers, Free: host.Free, Now: time.Now, Log: log, HTTP: mirrors}
	}
	a.Store, a.agents, a.versions = in(layout.Artifacts), in(layout.Agents), in(layout.Versions)
	a.runtime = in(layout.Artifacts)
	a.sources = append(a.sources, a.Store.Open, a.agents.Open, a.versions.Open)
	a.pinned = map[string]bool{}
	for _, p := range c.Lock {
		a.pinned[p.For(runtime.GOARCH).SHA256] = true
	}
	expect := c.Spec.Servers.Expect
	if a.joining {
		expect++ // this server is not a founder
	}
	a.Group = share.New(runtime.GOARCH, expect, func(sum string) bool {
		f, err := a.openPinned(sum)
		return err == nil && f.Close() == nil
	})
	return a
}

// openPinned opens an artifact of the lock file. Unlike Open, it never returns a snapshot or a
// file that was fetched for an upgrade.
func (a *artifacts) openPinned(sum string) (*os.File, error) {
	if !a.pinned[sum] {
		return nil, fs.ErrNotExist
	}
	return a.Store.Open(sum)
}

// share starts sharing pinned artifacts over the enrolment port, which needs no certificate
// from the cluster and is therefore usable from the roll call on, until the join policy closes.
func (a *artifacts) share(port *http.ServeMux, who rpc.Identify, closed func() bool, call *rpc.Client, self share.Peer, seen func() []bootstrap.Peer) {
	rpc.HandleSharing(port, who, closed, a.Group.Answer, a.openPinned)
	a.Group.Connect(share.Network{Self: self, Ask: call.Offers, Open: call.Shared, Peers: func() []share.Peer {
		var out []share.Peer
		for _, p := range seen() {
			out = append(out, share.Peer{Inst: p.Inst, Address: p.Address})
		}
		return out
	}})
}

// Open opens what is here of any, for another server.
func (a *artifacts) Open(sum string) (f *os.File, err error) {
	for _, open := range a.sources {
		if f, err = open(sum); !errors.Is(err, fs.ErrNotExist) {
			return f, err
		}
	}
	return nil, err
}

// link lets other servers be asked, once this one has a certificate of theirs.
func (a *artifacts) link(call *rpc.Client, known func() []agent.Peer) {
	a.call, a.known = call, known
	close(a.linked)
}

// handler answers the agents' port.
func (a *artifacts) handler(server rpc.Serving, who rpc.Identify) http.Handler {
	mux := http.NewServeMux()
	mux.Handle("/v1/artifacts/", rpc.ArtifactHandler(a.Open, who))
	mux.Handle("/", rpc.AgentHandler(server, who))
	return mux
}

// Peers: a few are enough, the mirrors come after them. A server that joins a
// formed cluster finds it within seconds, or not at all; one that founds relies on
// the store's Group.
const (
	askedPeers  = 3
	peerTimeout = 20 * time.Second
)

// peers are the servers of the formed cluster that this one may call.
func (a *artifacts) peers(ctx context.Context) []artifact.Peer {
	found := a.mayAsk()
	if a.joining && len(found) == 0 && !a.waited.Swap(true) {
		wait, cancel := context.WithTimeout(ctx, peerTimeout)
		defer cancel()
		tick := time.NewTicker(200 * time.Millisecond)
		defer tick.Stop()
		for len(found) == 0 && wait.Err() == nil {
			select {
			case <-wait.Done():
			case <-tick.C:
				found = a.mayAsk()
			}
		}
	}
	var out []artifact.Peer
	for _, p := range inTurn(found, int(a.attempts.Add(1)-1)) {
		out = append(out, artifact.Peer{Name: share.Peer(p).Name(), Open: func(ctx context.Context, sum string, offset int64) (io.ReadCloser, error) {
			return a.call.Artifact(ctx, p, sum, offset)
		}})
	}
	return out
}

// inTurn are the servers of one attempt. The next attempt asks others: an agent that is
// being exchanged may lie on one server alone, and on no mirror.
func inTurn(found []agent.Peer, attempt int) []agent.Peer {
	if len(found) <= askedPeers {
		return found
	}
	first := attempt * askedPeers % len(found)
	return slices.Concat(found[first:], found[:first])[:askedPeers]
}

func (a *artifacts) mayAsk() []agent.Peer {
	select {
	case <-a.linked:
		return a.known()
	default:
		return nil
	}
}

// sealedPeers are the other servers that know the cluster to be sealed, in an order
// of this server's own, so that not all of a rack ask the same.
func sealedPeers(inst string, seen []bootstrap.Peer) []agent.Peer {
	var out []agent.Peer
	for _, p := range seen {
		if p.Inst != inst && p.Sealed {
			out = append(out, agent.Peer{Inst: p.Inst, Address: p.Address})
		}
	}
	slices.SortFunc(out, func(a, b agent.Peer) int { return a.Address.Compare(b.Address) })
	if len(out) > 0 {
		var n int
		if _, err := fmt.Sscanf(inst[:min(4, len(inst))], "%x", &n); err == nil {
			n %= len(out)
			out = append(slices.Clone(out[n:]), out[:n]...)
		}
	}
	return out
}
