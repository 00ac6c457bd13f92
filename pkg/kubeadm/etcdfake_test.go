package kubeadm

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/mustermetal/muster/pkg/kubeadm/internal/etcd"
	"github.com/mustermetal/muster/pkg/layout"
)

// etcdSite is the control plane cp1, with credentials for three etcd members. etcd's port is
// fixed, so they have loopback addresses that depend on the test process.
type etcdSite struct {
	EtcdData
	h    *host
	at   []netip.Addr
	cert tls.Certificate
}

func newEtcdSite(t *testing.T) etcdSite {
	t.Helper()
	k, h := setUp(t)
	s := etcdSite{EtcdData: EtcdData{k}, h: h}
	template := &x509.Certificate{NotAfter: time.Now().Add(time.Hour)}
	for i := range byte(3) {
		at := netip.AddrFrom4([4]byte{127, 128 | byte(os.Getpid()>>8), byte(os.Getpid()), 1 + i})
		s.at, template.IPAddresses = append(s.at, at), append(template.IPAddresses, at.AsSlice())
	}
	template.IPAddresses = append(template.IPAddresses, net.IPv4(127, 0, 0, 1)) // peers connect from it
	public, private, _ := ed25519.GenerateKey(rand.Reader)
	der, err := x509.CreateCertificate(rand.Reader, template, template, public, private)
	if err != nil {
		t.Fatal(err)
	}
	key, _ := x509.MarshalPKCS8PrivateKey(private)
	cert := string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}))
	s.cert = tls.Certificate{Certificate: [][]byte{der}, PrivateKey: private}
	h.leave(layout.KubernetesPKI+"/etcd/ca.crt", cert)
	h.leave(layout.KubernetesPKI+"/etcd/healthcheck-client.crt", cert)
	h.leave(layout.KubernetesPKI+"/etcd/healthcheck-client.key", string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key})))
	h.leave(controllerManagerConf, string(conf(t, h.a, "https://"+s.at[0].String()+":6443")))
	return s
}

func (s etcdSite) serve(t *testing.T, i int, handler http.Handler) *httptest.Server {
	t.Helper()
	l, err := net.Listen("tcp", netip.AddrPortFrom(s.at[i], etcd.ClientPort).String())
	if err != nil {
		t.Fatal(err)
	}
	server := &httptest.Server{Listener: l, TLS: &tls.Config{Certificates: []tls.Certificate{s.cert}}, Config: &http.Server{Handler: handler}}
	server.StartTLS()
	t.Cleanup(server.Close)
	return server
}

// fakeEtcd is one member. It fails the test if a request would scan or load the whole keyspace.
// TestRealEtcd checks the same code against etcd itself.
type fakeEtcd struct {
	t       *testing.T
	id      string
	members []etcd.Member

	cluster     string
	revision    int64
	leaderless  bool
	down        bool
	size, inUse int64
	compacted   int64
	hashes      map[int64]etcd.Hash // in memory
	records     [][2]int64          // of compact_rev_key: when it was written, and its value
	keys        []fakeKey           // sorted
	other       http.HandlerFunc    // for the remaining paths

	mu      sync.Mutex
	largest int // page
}

type fakeKey struct {
	Key      []byte `json:"key"`
	Value    []byte `json:"value"`
	Modified int64  `json:"mod_revision,string"`
}

// fakes starts three members that agree, and have compacted to revisions 100 and 200.
func (s etcdSite) fakes(t *testing.T, change func([]*fakeEtcd)) []*fakeEtcd {
	t.Helper()
	var all []*fakeEtcd
	var members []etcd.Member
	for i, at := range s.at {
		members = append(members, etcd.Member{ID: strconv.Itoa(i + 1), Name: fmt.Sprint("cp", i+1), PeerURLs: []string{etcd.PeerURL(at)}, ClientURLs: []string{etcd.ClientURL(at)}})
	}
	for _, m := range members {
		all = append(all, &fakeEtcd{
			t: t, id: m.ID, members: members, cluster: "7", revision: 350, size: 8 << 30, inUse: 6 << 30, compacted: 200,
			hashes: map[int64]etcd.Hash{100: {Hash: 1, Compacted: "50"}, 200: {Hash: 2, Compacted: "100"}}, records: [][2]int64{{200, 100}, {300, 200}},
		})
	}
	change(all)
	for i, f := range all {
		if server := s.serve(t, i, f); f.down {
			server.Close()
		}
	}
	return all
}

func (f *fakeEtcd) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	var q struct {
		Key      []byte
		Revision int64 `json:",string"`
		Limit    int
		Filter   int64 `json:"min_mod_revision"`
	}
	const compacted = `{"code":11,"message":"etcdserver: mvcc: required revision has been compacted"}`
	answer := func(a any) { json.NewEncoder(w).Encode(a) }
	path := strings.TrimPrefix(r.URL.Path, "/v3/")
	if path == "kv/range" || path == "maintenance/hashkv" {
		if err := json.NewDecoder(r.Body).Decode(&q); err != nil {
			f.t.Error(err)
		}
	}
	stored, inMemory := f.hashes[q.Revision]
	switch {
	case path == "maintenance/status":
		fmt.Fprintf(w, `{"header":{"cluster_id":%q,"member_id":%q,"revision":"%d"},"version":"3.6.8","leader":%q,"dbSize":"%d","dbSizeInUse":"%d"}`,
			f.cluster, f.id, f.revision, map[bool]string{false: "1", true: "0"}[f.leaderless], f.size, f.inUse)
	case path == "cluster/member/list":
		answer(map[string]any{"members": f.members})
	case path == "maintenance/hashkv" && inMemory:
		answer(stored)
	case q.Revision > 0 && q.Revision < f.compacted:
		http.Error(w, compacted, http.StatusBadRequest)
	case path == "maintenance/hashkv":
		f.t.Errorf("member %s scans its database for revision %d", f.id, q.Revision)
	case string(q.Key) == etcd.CompactionKey:
		var kvs []fakeKey
		for _, record := range f.records {
			if q.Revision == 0 || record[0] <= q.Revision {
				kvs = []fakeKey{{q.Key, fmt.Append(nil, record[1]), record[0]}}
			}
		}
		answer(map[string]any{"kvs": kvs})
	case path == "kv/range" && (q.Filter != 0 || q.Limit == 0):
		f.t.Errorf("member %s loads its whole keyspace", f.id)
	case path == "kv/range":
		from, _ := slices.BinarySearchFunc(f.keys, q.Key, func(k fakeKey, key []byte) int { return slices.Compare(k.Key, key) })
		rest := f.keys[from:]
		page := rest[:min(len(rest), q.Limit)]
		f.mu.Lock()
		f.largest = max(f.largest, len(page))
		f.mu.Unlock()
		answer(map[string]any{"kvs": page, "more": len(page) < len(rest), "count": strconv.Itoa(len(rest))})
	default:
		f.other(w, r)
	}
}
