package machine

import (
	"context"
	"os"

	"github.com/mustermetal/muster/pkg/bootstrap"
	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/host"
	"github.com/mustermetal/muster/pkg/layout"
	"github.com/mustermetal/muster/pkg/machine/internal/flannel"
	"github.com/mustermetal/muster/pkg/machine/internal/probepod"
)

// withRuntime adds the upgraders of the container runtime and the pod network. spec is the cluster's,
// because a joining server's own file may name another pod network.
func withRuntime(u bootstrap.Upkeep, h *host.Host, have *artifacts, spec cluster.Spec) bootstrap.Upkeep {
	kubelet, trial := probepod.Kubelet{Root: "/"}, newPodTrial()
	programs := &host.Runtime{Host: h, Files: have.runtime, Trial: trial}
	u.Runtime = programs
	if spec.Network.PodNetwork == cluster.PodNetworkFlannel || h.Cluster.Spec.Network.PodNetwork == cluster.PodNetworkFlannel {
		u.PodNetwork = &flannel.Upgrader{
			Local: flannel.Local{Plugin: layout.CNIBinDir + "/flannel", Kubelet: kubelet.API},
			Pins:  h.Cluster.Runtime, API: flannel.Client(openAdminAPI), Pull: programs.Pull, Trial: trial,
			ControlPlane: func() bool { _, err := os.Stat(layout.APIServer); return err == nil },
		}
	}
	return u
}

func newPodTrial() probepod.Trial {
	return probepod.Trial{Root: "/", Node: probepod.Kubelet{Root: "/"}, Began: containers().Began, Journal: func(ctx context.Context) ([]byte, error) {
		return host.Run(ctx, "journalctl", "--unit", layout.UnitContainerd, "--output", "cat", "--lines", "1000")
	}}
}
