package rollout

import (
	"fmt"

	"github.com/mustermetal/muster/pkg/plan"
)

// joinVersionProblem explains why a server with Kubernetes version own cannot join the cluster, or
// returns "". A control plane needs the same minor version, because the other members keep rejecting
// an older etcd. Versions that do not parse are accepted: control planes of earlier releases report
// none.
func joinVersionProblem(cluster, own string, controlPlane bool) string {
	var major, minor, ownMajor, ownMinor int
	if _, err := fmt.Sscanf(cluster, "v%d.%d.", &major, &minor); err != nil {
		return ""
	}
	if _, err := fmt.Sscanf(own, "v%d.%d.", &ownMajor, &ownMinor); err != nil {
		return ""
	}
	const remedy = "boot this server with user-data that sets spec.kubernetes.version: %[2]s, and with that version's binaries in its image or lock file"
	behind := minor - ownMinor
	switch {
	case major == ownMajor && behind == 0:
		return ""
	case major != ownMajor || controlPlane:
		return fmt.Sprintf("this server has Kubernetes %[1]s, but the cluster runs %[2]s, and a control plane must have the same minor version: "+remedy, own, cluster)
	case behind < 0:
		return fmt.Sprintf("this server has Kubernetes %[1]s, but the cluster runs %[2]s, and a kubelet must not be newer than the API server: upgrade the cluster first, or "+remedy, own, cluster)
	case behind > plan.KubeletSkew:
		return fmt.Sprintf("this server has Kubernetes %[1]s, but the cluster runs %[2]s, and a kubelet can be at most %[3]d minor versions behind: "+remedy, own, cluster, plan.KubeletSkew)
	}
	return ""
}
