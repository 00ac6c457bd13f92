package machine

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/kubeapi"
	"github.com/mustermetal/muster/pkg/machine/internal/flannel"
)

// TestPodNetworkComesFirst: the add-ons of the cluster file are one list with one state as
// in every release. The pod network has its own, which is the same whatever this server's
// lock file has; what is applied has its digests.
func TestPodNetworkComesFirst(t *testing.T) {
	own := []cluster.Addon{{Name: "own", Inline: "its manifests"}}
	var c cluster.Cluster
	if got := turns(c.Spec, c.Lock, own, flannelSet("")); len(got) != 1 || got[0].configMap != "muster-addons" {
		t.Errorf("without a pod network: %+v", got)
	}
	c.Spec.Network.PodNetwork = cluster.PodNetworkFlannel
	unpinned := turns(c.Spec, c.Lock, own, flannelSet(""))
	sum := strings.Repeat("a", 64)
	daemon, _ := cluster.FlannelImages()
	c.Lock = []cluster.Pin{{Name: daemon.Pin, Version: daemon.Tag, AMD64: cluster.Digest{SHA256: sum, Size: 1}}}
	got := turns(c.Spec, c.Lock, own, flannelSet(""))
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
	first := turns(spec, nil, nil, nil)[0]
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
	network := turns(spec, nil, nil, nil)[0]
	list, _ := network.earlier(0)
	data, err := json.Marshal(list)
	if got := fmt.Sprintf("%x", sha256.Sum256(data)); err != nil || got != "ab3628ecfd8b2d8aa378603c5e582c3ae6225b7462ff03cc2d443021e7a4a00c" {
		t.Errorf("generation 0 has the hash %s, %v", got, err)
	}
	if network.generation == 0 || !strings.Contains(network.list[0].Inline, `"EnableNFTables":true`) {
		t.Errorf("a new cluster gets generation %d:\n%s", network.generation, network.list[0].Inline)
	}
}

// flannelSet is flannel's DaemonSet as JSON, or "" if there is none.
type flannelSet string

func (flannelSet) Pods(context.Context) ([]flannel.Pod, error) { return nil, nil }

func (s flannelSet) DaemonSet(_ context.Context, _ string, _ []byte, out any) error {
	if s == "" {
		return &kubeapi.StatusError{Code: http.StatusNotFound}
	}
	return json.Unmarshal([]byte(s), out)
}

func TestChangedManifestKeepsFlannelsImages(t *testing.T) {
	var spec cluster.Spec
	spec.Network.PodNetwork = cluster.PodNetworkFlannel
	daemon, plugin := cluster.FlannelImages()
	pins := []cluster.Pin{{Name: daemon.Pin, Version: daemon.Tag, AMD64: cluster.Digest{SHA256: "new"}}}
	pinned := []string{plugin.String(), daemon.String() + "@sha256:new"}
	running := []string{"example.test/flannel-cni-plugin:v1.0.0", "example.test/flannel:v0.1.0@sha256:old"}
	set := func(available int, upgrade string) flannelSet {
		return flannelSet(fmt.Sprintf(`{"metadata": {"annotations": {"muster.dev/image-upgrade": %q}}, "status": {"numberAvailable": %d},
			"spec": {"template": {"spec": {"initContainers": [{"name": "a", "image": %q}], "containers": [{"name": "b", "image": %q}]}}}}`, upgrade, available, running[0], running[1]))
	}
	for name, c := range map[string]struct {
		set  flannelSet
		want []string // none for an error
	}{
		"a new cluster":             {"", pinned},
		"flannel has not started":   {set(0, ""), pinned},
		"the upgrade is pending":    {set(3, ""), running},
		"the upgrade is in trial":   {set(3, `{"target": "flannel"}`), nil},
		"it has been rolled back":   {set(0, `{"target": "flannel", "restored": true}`), running},
		"the DaemonSet is not read": {"<html>", nil},
	} {
		network := turns(spec, pins, nil, c.set)[0]
		manifest, err := network.fetch(t.Context(), network.list[0])
		var got []string
		for _, m := range regexp.MustCompile(`image: (.*)`).FindAllSubmatch(manifest, -1) {
			got = append(got, string(m[1]))
		}
		if !cmp.Equal(got, c.want) || (err != nil) != (c.want == nil) {
			t.Errorf("%s: got %q, %v, want %q", name, got, err, c.want)
		}
	}
}
