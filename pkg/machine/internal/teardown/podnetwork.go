package teardown

import "github.com/mustermetal/muster/pkg/layout"

// podNetworkFiles are written by the pods of flannel and Calico, and kubeadm reset keeps them.
// They belong to the old cluster: Calico's kubeconfig holds a token for it. In the next cluster, an
// old configuration makes the node Ready before its pods can start, and containerd prefers
// Calico's to flannel's, because it sorts first.
//
// Other files in the directory may come from the server's image or the user-data.
var podNetworkFiles = []string{
	layout.CNIConfDir + "/10-flannel.conflist",
	layout.CNIConfDir + "/10-calico.conflist",
	layout.CNIConfDir + "/calico-kubeconfig",
	"/var/lib/calico",
}
