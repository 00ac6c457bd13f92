package probepod

import (
	"encoding/json"
	"os"
	"path/filepath"
	"time"

	"github.com/mustermetal/muster/pkg/input"
)

// bundles has a directory with the OCI configuration of each running sandbox and container. Reading
// it costs far less than running crictl, and works while containerd restarts.
const bundles = "/run/containerd/io.containerd.runtime.v2.task/k8s.io"

// pidFile is written into a bundle when the sandbox starts.
const pidFile = "init.pid"

// sandbox is a running pod sandbox.
type sandbox struct {
	bundle string // exists until the sandbox stops
	netns  string // the bind mount of its network namespace
}

// findSandbox returns the newest running sandbox of a pod. It parses other pods' bundles only once.
func (p *Pod) findSandbox(pod string) (box sandbox, found bool) {
	entries, _ := os.ReadDir(p.path(bundles)) // missing until the first pod starts
	others := make(map[string]bool, len(entries))
	var newest time.Time
	for _, e := range entries {
		if p.others[e.Name()] {
			others[e.Name()] = true
			continue
		}
		dir := filepath.Join(p.path(bundles), e.Name())
		// containerd writes init.pid after the configuration, and after the CNI plugins have run.
		started, err := os.Stat(filepath.Join(dir, pidFile))
		if err != nil {
			continue
		}
		data, err := input.ReadState(filepath.Join(dir, "config.json"))
		if err != nil {
			continue
		}
		if netns := sandboxNetwork(data, pod); netns == "" {
			others[e.Name()] = true
		} else if started.ModTime().After(newest) {
			box, found, newest = sandbox{dir, netns}, true, started.ModTime()
		}
	}
	p.others = others
	return box, found
}

// sandboxNetwork returns the path of the network namespace if an OCI configuration is that of the
// pod's sandbox. Otherwise it returns "".
func sandboxNetwork(data []byte, pod string) string {
	var config struct {
		Annotations map[string]string
		Linux       struct{ Namespaces []struct{ Type, Path string } }
	}
	if json.Unmarshal(data, &config) != nil {
		return ""
	}
	cri := func(key string) string { return config.Annotations["io.kubernetes.cri."+key] }
	if cri("container-type") != "sandbox" || cri("sandbox-namespace") != podNamespace || cri("sandbox-name") != pod {
		return ""
	}
	for _, ns := range config.Linux.Namespaces {
		if ns.Type == "network" {
			return ns.Path
		}
	}
	return ""
}
