package cluster

import (
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

// withNetwork is a cluster file with lines below spec.network, and with add-ons.
func withNetwork(network, addons string) []byte {
	return []byte(`apiVersion: muster/v1alpha1
kind: Cluster
metadata: {name: a}
spec:
  id: 5b0c6d1f9e2a47b88c3d4e5f60718293
  platform: packet
  metadata: {url: "http://169.254.169.254"}
  servers: {expect: 3, controlPlanes: 1}
  discovery: [{multicast: true}]
  kubernetes: {version: v1.36.3}
  network: {` + network + `}
  addons: [` + addons + "]\n")
}

func TestPodNetwork(t *testing.T) {
	const pools = `loadBalancer: {pools: [{name: p, addresses: [147.75.40.8/29]}]}`
	const manifest = "apiVersion: apps/v1\\nkind: DaemonSet\\nmetadata: {name: net}\\nspec:\\n  - image: IMAGE:v1\\n"
	for name, tt := range map[string]struct {
		network, addons string
		want            []string // of each problem, the path, and words of the sentence
	}{
		"alone":                      {"podNetwork: flannel", "", nil},
		"beside an ordinary add-on":  {"podNetwork: flannel", `{name: ingress, file: /etc/ingress.yaml}`, nil},
		"an operator's own":          {"podNetwork: none", `{name: calico, file: /etc/cni.yaml}`, nil},
		"unknown":                    {"podNetwork: weave", "", []string{"spec.network.podNetwork"}},
		"two, by the add-on's name":  {"podNetwork: flannel", `{name: cilium, file: /etc/a.yaml}`, []string{"spec.addons[0] (cilium)"}},
		"two, by its file":           {"podNetwork: flannel", `{name: a, file: /etc/kube-flannel.yaml}`, []string{"spec.addons[0] (flannel)"}},
		"two, by its image":          {"podNetwork: flannel", `{name: a, inline: "` + strings.Replace(manifest, "IMAGE", "quay.io/calico/node", 1) + `"}`, []string{"spec.addons[0] (calico)"}},
		"an image of something else": {"podNetwork: flannel", `{name: a, inline: "` + strings.Replace(manifest, "IMAGE", "quay.io/metallb/speaker", 1) + `"}`, nil},
		"the name that muster uses":  {"podNetwork: flannel", `{name: pod-network, file: /etc/a.yaml}`, []string{"spec.addons[0].name pod-network is reserved for"}},
		"Services by another's":      {"podNetwork: flannel, bgp: {services: cilium}, " + pools, "", []string{"spec.network.podNetwork is cilium, which announces"}},
	} {
		t.Run(name, func(t *testing.T) {
			_, problems := Parse("cluster.yaml", withNetwork(tt.network, tt.addons))
			var got []string
			for _, p := range problems {
				got = append(got, p.Path+" "+p.Message)
			}
			if len(got) != len(tt.want) {
				t.Fatalf("%q, expected %q", got, tt.want)
			}
			for i, want := range tt.want {
				path, words, _ := strings.Cut(want, " ")
				if problems[i].Path != path || !strings.Contains(problems[i].Message, words) {
					t.Errorf("%q, expected %q", got[i], want)
				}
			}
		})
	}
}

// TestPodNetworkNoneIsNotWritten: agents of earlier releases refuse the key.
func TestPodNetworkNoneIsNotWritten(t *testing.T) {
	var files []string
	for _, network := range []string{"", "podNetwork: none"} {
		c, problems := Parse("cluster.yaml", withNetwork(network, ""))
		if err := Err(problems); err != nil {
			t.Fatal(err)
		}
		data, err := Marshal(c)
		if err != nil {
			t.Fatal(err)
		}
		files = append(files, string(data))
	}
	if diff := cmp.Diff(files[0], files[1]); diff != "" || strings.Contains(files[0], "podNetwork") {
		t.Errorf("(-without +none):\n%s", diff)
	}
}

// TestPodNetworkInLock: images are pinned where servers pull them from their registry.
func TestPodNetworkInLock(t *testing.T) {
	archive := []ImageArchive{{Name: "core", URLs: []string{"http://10.0.0.5/images.tar"}}}
	for name, tt := range map[string]struct {
		podNetwork string
		artifacts  Artifacts
		want       []string
	}{
		"flannel":                {PodNetworkFlannel, Artifacts{}, []string{"flannel", "flannel-cni-plugin"}},
		"none":                   {"", Artifacts{}, nil},
		"mirrors and publishers": {PodNetworkFlannel, Artifacts{Mirrors: []string{"http://10.0.0.5", Publishers}}, []string{"flannel", "flannel-cni-plugin"}},
		"mirrors alone":          {PodNetworkFlannel, Artifacts{Mirrors: []string{"http://10.0.0.5"}}, nil},
		"archives":               {PodNetworkFlannel, Artifacts{Images: archive}, nil},
	} {
		var got []string
		for _, a := range (Spec{Network: Network{PodNetwork: tt.podNetwork}, Artifacts: tt.artifacts}).Wanted() {
			if a.Image != "" {
				got = append(got, a.Name)
			}
		}
		if diff := cmp.Diff(tt.want, got); diff != "" {
			t.Errorf("%s (-want +got):\n%s", name, diff)
		}
	}
}
