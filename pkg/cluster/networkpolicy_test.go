package cluster

import (
	"slices"
	"strings"
	"testing"
)

func policyFile(network string) []byte {
	return []byte(`apiVersion: muster/v1alpha1
kind: Cluster
metadata: {name: lab}
spec:
  id: 5b0c6d1f9e2a47b88c3d4e5f60718293
  platform: nocloud
  servers: {expect: 1, controlPlanes: 1}
  kubernetes: {version: v1.36.3}
  network: {podNetwork: flannel, ` + network + "}\n")
}

// lockedWithPolicy parses a cluster file with a lock that pins everything it needs.
func lockedWithPolicy(t *testing.T, network string) Cluster {
	t.Helper()
	c, problems := Parse("cluster.yaml", policyFile(network))
	if len(problems) > 0 {
		t.Fatal(problems)
	}
	var lock Lock
	digest := Digest{SHA256: strings.Repeat("a", 64), Size: 1}
	for _, a := range c.Spec.WantedWith(lock) {
		lock.Artifacts = append(lock.Artifacts, Pin{Name: a.Name, Version: a.Version, URLs: a.URLs, AMD64: digest, ARM64: digest})
	}
	if c, problems = ParseBeside("cluster.yaml", policyFile(network), Beside{Lock: &lock}); len(problems) > 0 {
		t.Fatal(problems)
	}
	return c
}

func TestPolicyImage(t *testing.T) {
	standard, own := NetworkPolicyImage().String(), "mirror.example.net/netpol:1"
	for _, tt := range []struct {
		policy        string
		revision      string // the image in a spec revision
		listed        string // the image in an air-gapped archive
		pinned, ports bool
	}{
		{policy: "enforce: false"},
		{"enforce: true", standard + "@sha256:" + strings.Repeat("a", 64), standard, true, true},
		{"enforce: true, image: " + own, own, own, false, true},
	} {
		c := lockedWithPolicy(t, "networkPolicy: {"+tt.policy+"}")
		text, err := MarshalSpec(Shared(c))
		if err != nil {
			t.Fatal(err)
		}
		revision, problems := ParseSpec("spec", text, Beside{})
		if got := revision.Spec.Network.NetworkPolicy.Image; got != tt.revision || len(problems) > 0 {
			t.Errorf("%s: the revision has the image %q, want %q; problems: %v", tt.policy, got, tt.revision, problems)
		}
		var listed string
		for _, i := range c.Spec.NamedImages()[2:] { // after flannel's
			listed += i.Name
		}
		_, pinned := Lock{Artifacts: c.Lock}.Find(NetworkPolicyImage().Pin)
		if ports := slices.Contains(c.Spec.Listeners(), PolicyEnforcerListener()); listed != tt.listed || pinned != tt.pinned || ports != tt.ports {
			t.Errorf("%s: listed as %q, pinned: %t, listening: %t", tt.policy, listed, pinned, ports)
		}
	}
}

// Release 6396cf5 refuses the key, and cannot prepare a server whose lock has an unknown pin.
func TestPolicyEnforcerIsHiddenFromEarlierAgents(t *testing.T) {
	c := lockedWithPolicy(t, "networkPolicy: {enforce: true}")
	text, err := MarshalServer(c)
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(string(text)) {
		if !strings.HasPrefix(line, "#") && strings.Contains(strings.ToLower(line), "polic") {
			t.Errorf("earlier agents read %q", line)
		}
	}
	got, problems := ParseServer("cluster.yaml", text)
	if len(got.Lock) != len(c.Lock) || got.Spec.Network.NetworkPolicy != c.Spec.Network.NetworkPolicy {
		t.Errorf("this release reads %+v and %d of %d pins: %v", got.Spec.Network.NetworkPolicy, len(got.Lock), len(c.Lock), problems)
	}
}
