package probepod

import (
	"fmt"

	"github.com/pelletier/go-toml/v2"

	"github.com/mustermetal/muster/pkg/input"
)

const (
	podNamespace = "kube-system"
	podName      = "muster-probe" // the kubelet appends the node's name

	containerdConfig = "/etc/containerd/config.toml"
)

// manifest returns the static pod. Any change to it replaces the pod on every node.
//
// The priority class keeps the scheduler from preempting the mirror pod, which would free nothing.
// The image is never pulled for the container, because the sandbox already runs it.
func manifest(image string) []byte {
	return fmt.Appendf(nil, `# Written by muster, which probes the pod network from this pod.
apiVersion: v1
kind: Pod
metadata:
  name: %[1]s
  namespace: %[2]s
  labels:
    app.kubernetes.io/name: %[1]s
    app.kubernetes.io/managed-by: muster
spec:
  priorityClassName: system-node-critical
  terminationGracePeriodSeconds: 1
  automountServiceAccountToken: false
  enableServiceLinks: false
  securityContext:
    runAsNonRoot: true
    runAsUser: 65535
    runAsGroup: 65535
    seccompProfile: {type: RuntimeDefault}
  containers:
    - name: pause
      image: %[3]q
      imagePullPolicy: Never
      securityContext:
        allowPrivilegeEscalation: false
        readOnlyRootFilesystem: true
        capabilities: {drop: [ALL]}
`, podName, podNamespace, image)
}

// sandboxImage reads the pause image from containerd's configuration, which reflects the
// Kubernetes version, imageRepository and spec.containerd.extra.
func sandboxImage(path string) (string, error) {
	data, err := input.ReadState(path)
	if err != nil {
		return "", fmt.Errorf("finding the pause image: %w", err)
	}
	var config struct {
		Plugins struct {
			Images struct {
				Pinned struct{ Sandbox string } `toml:"pinned_images"`
			} `toml:"io.containerd.cri.v1.images"`
		}
	}
	// The parser's error is left out, because it can quote a password from the file.
	if toml.Unmarshal(data, &config) != nil || config.Plugins.Images.Pinned.Sandbox == "" {
		return "", fmt.Errorf("%s is invalid or names no pause image; run systemctl restart muster to rewrite it", path)
	}
	return config.Plugins.Images.Pinned.Sandbox, nil
}
