package cluster

import (
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

func TestLockMayPinLaterPatches(t *testing.T) {
	spec := Spec{Kubernetes: Kubernetes{Version: "v1.36.3"}, Network: Network{PodNetwork: PodNetworkFlannel}}
	for pin, want := range map[string]bool{
		"containerd v2.3.20": true, "containerd v2.3.3": false, "containerd v2.4.0": false, "containerd v2.3.9-rc.1": false, "containerd v2.3.09": false,
		"runc v1.4.4": true, "flannel v0.28.12": true, "flannel v0.29.0": false, "kubelet v1.36.4": false, "flannel-cni-plugin v1.10.1": false,
	} {
		name, version, _ := strings.Cut(pin, " ")
		got := false
		for _, a := range spec.WantedWith(Lock{Artifacts: []Pin{{Name: name, Version: version}}}) {
			got = got || a.Name == name && a.Version == version && strings.Contains(a.URLs[0], version)
		}
		if got != want {
			t.Errorf("%s: accepted is %t", pin, got)
		}
	}
}

func TestRuntimePinsAreHiddenFromEarlierAgents(t *testing.T) {
	c := Shared(withPrograms("runc v1.5.4"))
	c.Runtime, c.Programs = c.Programs, nil
	data, err := MarshalSpec(c)
	back, problems := ParseSpec("spec", data, Beside{})
	if diff := cmp.Diff(c.Runtime, back.Runtime); err != nil || Err(problems) != nil || diff != "" {
		t.Fatal(err, problems, diff)
	}
	for line := range strings.Lines(string(data)) {
		if (strings.Contains(line, "runtime:") || strings.Contains(line, "runc")) && !strings.HasPrefix(line, "#2+") {
			t.Errorf("an earlier agent would read %q", line)
		}
	}
	_, problems = Parse("cluster.yaml", withLater(data))
	if err := Err(problems); err == nil || !strings.Contains(err.Error(), "runtime: must not be set in the cluster file") {
		t.Errorf("got %v", err)
	}
}
