package host

import (
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"
)

// bundles is where containerd keeps the configuration and first process of what runs.
const bundles = "/run/containerd/io.containerd.runtime.v2.task/k8s.io"

// graceAnnotation has a pod's terminationGracePeriodSeconds. The kubelet sets it, and
// muster's configuration has containerd pass it on into the bundle.
const graceAnnotation = "io.kubernetes.pod.terminationGracePeriod"

const (
	// unknownGrace is what systemd would give.
	unknownGrace = 90 * time.Second
	// longestGrace leaves the pods of the system a part of the unit's time-out.
	longestGrace = 8 * time.Minute
	// apiServerGrace is enough for requests under way. It would wait a minute for watches.
	apiServerGrace = 10 * time.Second
)

// The order in which containers end: each needs those after it.
const (
	ordinaryPods = iota
	systemPods
	etcdPod
)

// container is one that runs.
type container struct {
	name  string // namespace/pod/container
	turn  int
	grace time.Duration
	pid   int
}

// containerOf reads the annotations of a bundle; false for a pod's sandbox.
func containerOf(annotations map[string]string) (container, bool) {
	cri := func(key string) string { return annotations["io.kubernetes.cri."+key] }
	namespace, name := cri("sandbox-namespace"), cri("container-name")
	c := container{name: namespace + "/" + cri("sandbox-name") + "/" + name, grace: unknownGrace}
	if seconds, err := strconv.ParseUint(annotations[graceAnnotation], 10, 31); err == nil {
		c.grace = min(time.Duration(seconds)*time.Second, longestGrace)
	}
	if namespace == "kube-system" || namespace == "kube-flannel" {
		c.turn = systemPods
		switch name {
		case "etcd":
			c.turn = etcdPod
		case "kube-apiserver":
			c.grace = min(c.grace, apiServerGrace)
		}
	}
	return c, cri("container-type") == "container"
}

// runningContainers leaves out what cannot be read: systemd ends that afterwards.
func runningContainers(root string) (all []container) {
	dirs, _ := filepath.Glob(filepath.Join(root, bundles, "*")) // the pattern is valid
	for _, dir := range dirs {
		var config struct{ Annotations map[string]string }
		text, _ := os.ReadFile(filepath.Join(dir, "config.json"))
		first, _ := os.ReadFile(filepath.Join(dir, "init.pid"))
		pid, err := strconv.Atoi(strings.TrimSpace(string(first)))
		if err != nil || pid <= 1 || json.Unmarshal(text, &config) != nil {
			continue
		}
		if c, ok := containerOf(config.Annotations); ok {
			c.pid = pid
			all = append(all, c)
		}
	}
	return all
}

// EndPods ends the containers of all pods, in order. The kubelet must have stopped.
func EndPods(ctx context.Context, root string, log *slog.Logger) error {
	all := runningContainers(root)
	for _, turn := range []int{ordinaryPods, systemPods, etcdPod} {
		var ending sync.WaitGroup
		for _, c := range all {
			if c.turn == turn && ctx.Err() == nil {
				ending.Go(func() { c.end(ctx, log.With("container", c.name)) })
			}
		}
		ending.Wait()
	}
	return ctx.Err()
}

// end returns when the container has ended or was killed.
func (c container) end(ctx context.Context, log *slog.Logger) {
	p, err := os.FindProcess(c.pid)
	if err == nil {
		err = p.Signal(syscall.SIGTERM)
	}
	if err != nil {
		if !errors.Is(err, os.ErrProcessDone) {
			log.Warn("cannot send SIGTERM", "error", err)
		}
		return
	}
	log.Info("sent SIGTERM", "grace", c.grace)
	began, look := time.Now(), time.NewTicker(100*time.Millisecond)
	defer look.Stop()
	for p.Signal(syscall.Signal(0)) == nil {
		if time.Since(began) >= c.grace && p.Kill() == nil {
			log.Info("killed", "after", c.grace)
			return
		}
		select {
		case <-ctx.Done():
			return
		case <-look.C:
		}
	}
	log.Info("stopped", "after", time.Since(began).Round(100*time.Millisecond))
}
