package rollout

import "fmt"

// kubeletSkew is how many minor versions a kubelet may be behind the API server
// (Kubernetes documentation, "Version Skew Policy").
const kubeletSkew = 3

// joinVersionProblem says why a server cannot join a cluster that runs another version of
// Kubernetes than its own programs are, "" when it can. A control plane needs the same
// minor version: an older etcd is refused by the others, again and again. What is no
// version is not judged: control planes of an earlier release tell none.
func joinVersionProblem(cluster, own string, controlPlane bool) string {
	var major, minor, ownMajor, ownMinor int
	if _, err := fmt.Sscanf(cluster, "v%d.%d.", &major, &minor); err != nil {
		return ""
	}
	if _, err := fmt.Sscanf(own, "v%d.%d.", &ownMajor, &ownMinor); err != nil {
		return ""
	}
	const remedy = "boot it with user-data that has spec.kubernetes.version: %[2]s, and with the binaries of that version in its image or lock file"
	behind := minor - ownMinor
	switch {
	case major == ownMajor && behind == 0:
		return ""
	case major != ownMajor || controlPlane:
		return fmt.Sprintf("this server has Kubernetes %[1]s, the cluster runs %[2]s, and a control plane must have the same minor version: "+remedy, own, cluster)
	case behind < 0:
		return fmt.Sprintf("this server has Kubernetes %[1]s, the cluster runs %[2]s, and a kubelet must not be newer: upgrade the cluster first, or "+remedy, own, cluster)
	case behind > kubeletSkew:
		return fmt.Sprintf("this server has Kubernetes %[1]s, the cluster runs %[2]s, and a kubelet may be %[3]d minor versions behind: "+remedy, own, cluster, kubeletSkew)
	}
	return ""
}
