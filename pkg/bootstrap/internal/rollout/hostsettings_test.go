package rollout

import (
	"strings"
	"testing"

	"github.com/mustermetal/muster/pkg/change"
	"github.com/mustermetal/muster/pkg/device"
)

const hostSpec = `apiVersion: muster/v1alpha1
kind: Cluster
metadata: {name: lab}
spec:
  id: 5b0c6d1f9e2a47b88c3d4e5f60718293
  platform: static
  static:
    - {match: {mac: "02:00:00:00:00:01"}, id: a, hostname: a, addresses: [{address: 10.0.0.1/24}]}
  servers: {expect: 1, controlPlanes: 1}
  discovery: [{static: [10.0.0.1]}]
  kubernetes: {version: v1.37.0, endpoint: "10.0.0.50:6443"}
  network:
    firewall: {mode: "on"}
    elasticIPs: [{address: 10.0.0.50/32, on: control-planes, via: link}]
`

func TestChangesHost(t *testing.T) {
	const servers, firewall = "  servers:", "    firewall:"
	running, err := ParseSpec("running", hostSpec)
	if err != nil {
		t.Fatal(err)
	}
	for name, c := range map[string]struct {
		old, new             string
		controlPlane, worker bool
	}{
		"upkeep":           {servers, "  upkeep: {paused: true}\n" + servers, false, false},
		"Kubernetes":       {"v1.37.0", "v1.37.1", false, false},
		"another server":   {servers, `    - {match: {mac: "02:00:00:00:00:02"}, id: b, hostname: b, addresses: [{address: 10.0.0.2/24}]}` + "\n" + servers, false, false},
		"this server":      {"10.0.0.1/24", "10.0.0.1/25", true, true},
		"containerd":       {servers, "  containerd: {extra: {io.containerd.cri.v1.runtime: {enable_cdi: true}}}\n" + servers, true, true},
		"proxy":            {servers, "  proxy: {https: 'http://proxy.example:3128'}\n" + servers, true, true},
		"firewall":         {`mode: "on"`, `mode: "on", trusted: [192.0.2.0/24]`, true, true},
		"a link interface": {firewall, "    link: {interface: bond0}\n" + firewall, true, false},
	} {
		next, err := ParseSpec(name, strings.Replace(hostSpec, c.old, c.new, 1))
		if err != nil {
			t.Fatal(err)
		}
		self := device.Device{Hostname: "a", Addresses: []device.Address{{Prefix: running.Spec.Static[0].Addresses[0].Address}}}
		for controlPlane, want := range map[bool]bool{true: c.controlPlane, false: c.worker} {
			if got := ChangesHost(running.Spec, next.Spec, self, controlPlane); got != want {
				t.Errorf("%s, on a control plane: %t: got %t", name, controlPlane, got)
			}
			if ChangesHost(change.WithHostSettings(running, next).Spec, next.Spec, self, controlPlane) {
				t.Errorf("%s: the trial omits a host setting", name)
			}
		}
	}
}
