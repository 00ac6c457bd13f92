package machine

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/mustermetal/muster/pkg/cluster"
)

// TestPodNetworkComesFirst: the add-ons of the cluster file are one list with one state as
// in every release. The pod network has its own, which is the same whatever this server's
// lock file has; what is applied has its digests.
func TestPodNetworkComesFirst(t *testing.T) {
	own := []cluster.Addon{{Name: "own", Inline: "its manifests"}}
	var c cluster.Cluster
	if got := turns(c.Spec, c.Lock, own); len(got) != 1 || got[0].configMap != "muster-addons" {
		t.Errorf("without a pod network: %+v", got)
	}
	c.Spec.Network.PodNetwork = cluster.PodNetworkFlannel
	unpinned := turns(c.Spec, c.Lock, own)
	sum := strings.Repeat("a", 64)
	daemon, _ := cluster.FlannelImages()
	c.Lock = []cluster.Pin{{Name: daemon.Pin, Version: daemon.Tag, AMD64: cluster.Digest{SHA256: sum, Size: 1}}}
	got := turns(c.Spec, c.Lock, own)
	if len(got) != 2 || got[0].configMap == got[1].configMap {
		t.Fatalf("%+v", got)
	}
	if diff := cmp.Diff(own, got[1].list); diff != "" {
		t.Errorf("the cluster file's (-want +got):\n%s", diff)
	}
	if diff := cmp.Diff(unpinned[0].list, got[0].list); diff != "" || len(got[0].list) != 1 || len(got[0].list[0].Wait) != 1 {
		t.Errorf("the pod network's (-without +with a lock file):\n%s", diff)
	}
	manifest, err := got[0].fetch(t.Context(), got[0].list[0])
	if want := daemon.String() + "@sha256:" + sum; err != nil || !strings.Contains(string(manifest), want) {
		t.Errorf("%v, expected %q in:\n%s", err, want, manifest)
	}
}

// TestCalicoFromMirrors: a mirror with another file is passed over.
func TestCalicoFromMirrors(t *testing.T) {
	published, err := os.ReadFile("../podnetwork/testdata/calico-input.yaml")
	if err != nil {
		t.Fatal(err)
	}
	mirror := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.HasPrefix(r.URL.Path, "/good/raw.githubusercontent.com/projectcalico/") {
			w.Write(published)
		}
	}))
	defer mirror.Close()
	var spec cluster.Spec
	spec.Network.PodNetwork, spec.Artifacts.Mirrors = cluster.PodNetworkCalico, []string{mirror.URL + "/bad", mirror.URL + "/good"}
	first := turns(spec, nil, nil)[0]
	addon := first.list[0]
	if _, err := first.fetch(t.Context(), addon); err == nil || !strings.Contains(err.Error(), "expected "+cluster.CalicoManifestSHA256) {
		t.Errorf("another file than the published one: %v", err)
	}
	addon.SHA256 = fmt.Sprintf("%x", sha256.Sum256(published))
	if got, err := first.fetch(t.Context(), addon); err != nil || !strings.Contains(string(got), "ENABLED_CONTROLLERS") {
		t.Errorf("%v\n%s", err, got)
	}
}

// The hash is what release 6396cf5 stores for this spec. With any other list, an upgraded
// agent would reapply flannel at the next spec revision.
func TestUpgradedAgentAcceptsTheReleasedPodNetwork(t *testing.T) {
	var spec cluster.Spec
	spec.Network.PodNetwork = cluster.PodNetworkFlannel
	network := turns(spec, nil, nil)[0]
	list, _ := network.earlier(0)
	data, err := json.Marshal(list)
	if got := fmt.Sprintf("%x", sha256.Sum256(data)); err != nil || got != "ab3628ecfd8b2d8aa378603c5e582c3ae6225b7462ff03cc2d443021e7a4a00c" {
		t.Errorf("generation 0 has the hash %s, %v", got, err)
	}
	if network.generation == 0 || !strings.Contains(network.list[0].Inline, `"EnableNFTables":true`) {
		t.Errorf("a new cluster gets generation %d:\n%s", network.generation, network.list[0].Inline)
	}
}
