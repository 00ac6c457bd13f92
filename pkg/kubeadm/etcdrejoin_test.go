package kubeadm

import (
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"path"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/mustermetal/muster/pkg/kubeadm/internal/etcd"
	"github.com/mustermetal/muster/pkg/layout"
	"github.com/mustermetal/muster/pkg/plan"
)

// leaveEtcdManifest gives cp1 the manifest of kubeadm init, and a kubelet.
func (s etcdSite) leaveEtcdManifest() {
	s.h.leave(etcdManifest, fmt.Sprintf(`spec:
  containers:
  - command:
    - etcd
    - --data-dir=/var/lib/etcd
    - --initial-advertise-peer-urls=%s
    - --initial-cluster=cp1=%[1]s
    - --name=cp1
  volumes:
  - hostPath:
      path: /var/lib/etcd
`, etcd.PeerURL(s.at[0])))
}

// Rejoin must replace only its own member, once, wherever an answer is lost.
func TestRejoin(t *testing.T) {
	for _, lost := range []string{"", "remove", "add", "promote"} {
		t.Run("lost answer: "+lost, func(t *testing.T) {
			s := newEtcdSite(t)
			s.leaveEtcdManifest()
			var mu sync.Mutex
			var did []string
			members := []etcd.Member{{ID: "1", Name: "cp1", PeerURLs: []string{etcd.PeerURL(s.at[0])}}, {ID: "2", Name: "cp2", PeerURLs: []string{etcd.PeerURL(s.at[1])}}}
			s.serve(t, 1, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				mu.Lock()
				defer mu.Unlock()
				var q etcd.Member
				json.NewDecoder(r.Body).Decode(&q)
				step := path.Base(r.URL.Path)
				switch step {
				case "list":
					json.NewEncoder(w).Encode(map[string]any{"members": members})
					return
				case "remove":
					members = slices.DeleteFunc(members, func(m etcd.Member) bool { return m.ID == q.ID })
				case "add":
					members = append(members, etcd.Member{ID: "9", PeerURLs: q.PeerURLs, IsLearner: q.IsLearner})
				case "promote":
					members[len(members)-1].IsLearner = false
				}
				if did = append(did, step+q.ID); step == lost {
					w.WriteHeader(http.StatusGatewayTimeout)
				}
			}))
			rejoin := func() error { return s.Rejoin(t.Context(), plan.Node{Name: "cp1", Private: s.at[0]}, s.at[1]) }
			if err := s.Hold(); err != nil || !s.Lost() {
				t.Fatalf("Hold: %v; lost: %t", err, s.Lost())
			}
			for range 3 {
				if rejoin() == nil {
					t.Fatal("done before the member has started")
				}
			}
			manifest, _ := os.ReadFile(s.h.root + etcdManifest)
			for _, want := range []string{"--initial-cluster=cp2=" + etcd.PeerURL(s.at[1]) + ",cp1=" + etcd.PeerURL(s.at[0]), "--initial-cluster-state=existing"} {
				if !strings.Contains(string(manifest), want) {
					t.Errorf("the manifest lacks %s:\n%s", want, manifest)
				}
			}
			s.h.leave(etcdMemberDir+"/wal/0.wal", "x") // the learner starts
			// The learner has synced its own files.
			s.h.flushed = []string{s.h.root + layout.Kubernetes, s.h.root + layout.KubeletData, s.h.root + layout.EtcdData}
			if !s.Lost() {
				t.Error("a learner counts as repaired")
			}
			if err := rejoin(); (err != nil) != (lost == "promote") {
				t.Errorf("promoting: %v", err)
			}
			err := rejoin()
			mu.Lock()
			defer mu.Unlock()
			if got := strings.Join(did, " "); err != nil || s.Lost() || got != "remove1 add promote9" {
				t.Errorf("got %v after %q; lost: %t", err, got, s.Lost())
			}
		})
	}
}
