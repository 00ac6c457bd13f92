package machine

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/mustermetal/muster/pkg/agent"
	"github.com/mustermetal/muster/pkg/bootstrap"
	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/internal/share"
	"github.com/mustermetal/muster/pkg/machine/internal/keys"
	"github.com/mustermetal/muster/pkg/member"
	"github.com/mustermetal/muster/pkg/rpc"
)

// sharingServers connects three founding servers whose lock file pins one artifact at url.
func sharingServers(t *testing.T, body []byte, url string) (cluster.Cluster, []connected) {
	sum := sha256.Sum256(body)
	digest := cluster.Digest{SHA256: hex.EncodeToString(sum[:]), Size: int64(len(body))}
	c := cluster.Cluster{Spec: cluster.Spec{ID: trustSpec, Ports: freePorts(t)}, Lock: []cluster.Pin{{Name: "kubelet", URLs: []string{url}, AMD64: digest, ARM64: digest}}}
	c.Spec.Servers.Expect = 3
	c.Spec.Discovery = []cluster.Discovery{{Static: []netip.Addr{netip.MustParseAddr("127.0.0.2"), netip.MustParseAddr("127.0.0.3")}}}
	var err error
	if c.Secret, err = cluster.NewSecret(bytes.NewReader(bytes.Repeat([]byte{7}, 64))); err != nil {
		t.Fatal(err)
	}
	var servers []connected
	for i := range 3 {
		servers = append(servers, connectAt(t, c, fmt.Sprint("127.0.0.", i+2), id(fmt.Sprint(i+1))))
	}
	for _, s := range servers {
		s.sees(t, "all servers", func(peers []bootstrap.Peer) bool { return len(peers) == 3 })
	}
	return c, servers
}

func TestFoundingServersShareOneDownload(t *testing.T) {
	body := bytes.Repeat([]byte("kubelet"), 1<<17)
	var requests atomic.Int32
	othersWait := make(chan struct{})
	mirror := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		select {
		case <-othersWait:
			requests.Add(1)
			http.ServeContent(w, r, "", time.Time{}, bytes.NewReader(body))
		case <-r.Context().Done():
		}
	}))
	defer mirror.Close()
	c, servers := sharingServers(t, body, mirror.URL+"/kubelet")
	var waiting atomic.Int32
	var all sync.WaitGroup
	sources := make([]string, len(servers))
	for i, s := range servers {
		waits := sync.OnceFunc(func() {
			if waiting.Add(1) == 2 {
				close(othersWait)
			}
		})
		all.Go(func() {
			if err := s.have.Fetch(t.Context(), c.Lock, func(f member.Fetching) {
				for _, d := range f.Downloads {
					if d.Waiting {
						waits()
					} else {
						sources[i] = d.From
					}
				}
			}); err != nil {
				t.Error(err)
			}
		})
	}
	all.Wait()
	slices.Sort(sources)
	if requests.Load() != 1 || sources[0] != mirror.URL || !strings.HasPrefix(sources[1], "server 127.0.0.") {
		t.Errorf("the mirror answered %d requests, and the servers reported the sources %q", requests.Load(), sources)
	}
}

func TestCorruptPeerIsReplacedByTheMirror(t *testing.T) {
	body := []byte("kubelet")
	mirror := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write(body) }))
	defer mirror.Close()
	c, servers := sharingServers(t, body, mirror.URL+"/kubelet")
	if err := os.WriteFile(filepath.Join(servers[0].have.Dir, c.Lock[0].AMD64.SHA256), []byte("KUBELET"), 0o600); err != nil {
		t.Fatal(err)
	}
	var last member.Fetching
	if err := servers[1].have.Fetch(t.Context(), c.Lock, func(f member.Fetching) { last = f }); err != nil {
		t.Fatal(err)
	}
	if len(last.Faults) != 1 || !strings.HasPrefix(last.Faults[0], "server 127.0.0.2: wrong file") || last.Bytes != last.Size || len(last.Downloads) > 0 {
		t.Errorf("the last report is %+v", last)
	}
}

func TestEnrolmentPortSharesOnlyPinnedArtifacts(t *testing.T) {
	c, servers := sharingServers(t, []byte("kubelet"), "http://127.0.0.1:1/kubelet")
	holder, pinned := servers[0], c.Lock[0].AMD64.SHA256
	unpinned, upgrade := strings.Repeat("1a", 32), strings.Repeat("2b", 32)
	holder.have.versions.Dir = t.TempDir()
	for sum, dir := range map[string]string{pinned: holder.have.Dir, unpinned: holder.have.Dir, upgrade: holder.have.versions.Dir} {
		// Larger than a connection's buffers, so that an unread transfer keeps its slot.
		if err := errors.Join(os.WriteFile(filepath.Join(dir, sum), nil, 0o600), os.Truncate(filepath.Join(dir, sum), 64<<20)); err != nil {
			t.Fatal(err)
		}
	}
	client := rpc.NewClient(c.Spec.Ports.Enrolment, servers[1].trust.Enrolment().ClientConfig, keys.Identify)
	peer := share.Peer{Inst: holder.inst, Address: holder.at}
	reply, err := client.Offers(t.Context(), peer, share.Request{SHA256: []string{pinned, unpinned, upgrade, "installed.json", ""}})
	if err != nil || len(reply.Offers) != 1 || reply.Offers[pinned].State != share.Verified {
		t.Errorf("the offers are %+v, %v", reply, err)
	}
	for _, sum := range []string{unpinned, upgrade} {
		if _, err := client.Shared(t.Context(), peer, sum, 0); !errors.Is(err, fs.ErrNotExist) {
			t.Errorf("%s: %v", sum, err)
		}
	}
	for range 4 {
		body, err := client.Shared(t.Context(), peer, pinned, 0)
		if err != nil {
			t.Fatal(err)
		}
		defer body.Close()
	}
	if _, err := client.Shared(t.Context(), peer, pinned, 0); !errors.Is(err, share.ErrBusy) {
		t.Errorf("the fifth transfer: %v", err)
	}
	// The test server has no fence, so this error proves that the vote arrived.
	if _, _, err := servers[1].fabric.Calls.Fence(t.Context(), agent.Peer(peer), []byte("{}")); !errors.Is(err, agent.ErrNotReady) {
		t.Errorf("a vote while all slots are taken: %v", err)
	}
}

func TestClosedJoinPolicyEndsSharing(t *testing.T) {
	body := []byte("kubelet")
	var requested atomic.Value
	mirror := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		requested.Store(r.Header.Get("Range"))
		http.ServeContent(w, r, "", time.Time{}, bytes.NewReader(body))
	}))
	defer mirror.Close()
	c, servers := sharingServers(t, body, mirror.URL+"/kubelet")
	holder, late, sum := servers[0], servers[1], c.Lock[0].AMD64.SHA256
	if err := errors.Join(os.WriteFile(filepath.Join(holder.have.Dir, sum), body, 0o600), os.WriteFile(filepath.Join(late.have.Dir, sum+".part"), body[:4], 0o600)); err != nil {
		t.Fatal(err)
	}
	hash, err := holder.trust.EnsureAgentCA()
	if err = errors.Join(err, holder.trust.Lead(hash), holder.fabric.Keys.Advance(member.KeyState{Serial: 1, Closed: true, Step: member.KeysAccept})); err != nil {
		t.Fatal(err)
	}
	client := rpc.NewClient(c.Spec.Ports.Enrolment, late.trust.Enrolment().ClientConfig, keys.Identify)
	peer := share.Peer{Inst: holder.inst, Address: holder.at}
	if reply, err := client.Offers(t.Context(), peer, share.Request{SHA256: []string{sum}}); !errors.Is(err, share.ErrUnsupported) {
		t.Errorf("the offers are %+v, %v", reply, err)
	}
	if _, err := client.Shared(t.Context(), peer, sum, 0); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("the transfer: %v", err)
	}
	if err := late.have.Fetch(t.Context(), c.Lock, func(member.Fetching) {}); err != nil || requested.Load() != "bytes=4-" {
		t.Errorf("the download resumed with the range %q: %v", requested.Load(), err)
	}
}
