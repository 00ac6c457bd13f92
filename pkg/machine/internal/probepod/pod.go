// Package probepod runs this server's probe pod, and gives the agent sockets inside it.
//
// The pod is a static pod with only the pause container. The agent cannot enter its network
// namespace, so systemd starts muster-probe.service there. That unit opens the sockets, passes them
// to the agent and exits. A socket stays in the namespace in which it was opened.
package probepod

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/mustermetal/muster/pkg/durable"
	"github.com/mustermetal/muster/pkg/input"
	"github.com/mustermetal/muster/pkg/internal/probe"
	"github.com/mustermetal/muster/pkg/layout"
)

const (
	// flannelSubnet is written by flannel's pod, and read by its CNI plugin.
	flannelSubnet = "/run/flannel/subnet.env"
	// fullRetry is how long a full node is assumed to stay full. Listing its pods is expensive.
	fullRetry = 2 * time.Minute
	// The delay before the unit is started again after a failure doubles between these limits.
	firstRetry, lastRetry = 2 * time.Second, 5 * time.Minute
)

// Node is this server's Kubernetes node.
type Node interface {
	Name() (string, error)
	// Full reports whether the node runs as many pods as its kubelet admits.
	Full(ctx context.Context) (bool, error)
}

// Pod implements probe.Pod.
type Pod struct {
	Root    string // "/"; another directory in tests
	Node    Node
	Flannel bool // muster installs flannel
	// RunUnit starts muster-probe.service, and returns when it has exited.
	RunUnit func(ctx context.Context) error
	Now     func() time.Time

	mu        sync.Mutex
	fullUntil time.Time
	others    map[string]bool // bundles that are known not to be the probe pod's
	failure   unitFailure
}

// unitFailure is the last failed attempt to get sockets in a sandbox.
type unitFailure struct {
	bundle string
	err    error
	at     time.Time
	delay  time.Duration
}

func (p *Pod) path(name string) string { return filepath.Join(p.Root, name) }

// Open creates or updates the manifest, and returns sockets inside the pod. The caller must close
// the previous sockets first, because they hold the pod's port.
func (p *Pod) Open(ctx context.Context) (probe.Sockets, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	node, err := p.Node.Name()
	if err != nil {
		return nil, err
	}
	// A pod with an outdated manifest is as good for probing as a current one.
	manifestErr := p.writeManifest(ctx)
	name := podName + "-" + node
	box, found := p.findSandbox(name)
	switch {
	case !found && manifestErr != nil:
		return nil, manifestErr
	case !found:
		return nil, fmt.Errorf("pod %s/%s is not running (see kubectl -n %[1]s describe pod %[2]s)", podNamespace, name)
	case box.bundle != p.failure.bundle:
		p.failure = unitFailure{bundle: box.bundle}
	case p.Now().Before(p.failure.at.Add(p.failure.delay)):
		return nil, p.failure.err
	}
	s, err := p.request(ctx, box)
	if err != nil {
		err = fmt.Errorf("opening sockets in pod %s/%s: %w", podNamespace, name, err)
		p.failure = unitFailure{box.bundle, err, p.Now(), min(max(2*p.failure.delay, firstRetry), lastRetry)}
		return nil, err
	}
	p.failure = unitFailure{}
	return s, nil
}

func (p *Pod) writeManifest(ctx context.Context) error {
	image, err := sandboxImage(p.path(containerdConfig))
	if err != nil {
		return err
	}
	want := manifest(image)
	if have, _ := input.ReadState(p.path(layout.ProbePod)); bytes.Equal(have, want) {
		return nil
	}
	// The node is Ready before this file exists. The kubelet would fail to create the sandbox, record
	// a warning, and wait at least 10 s before it tries again.
	if _, err := os.Stat(p.path(flannelSubnet)); p.Flannel && err != nil {
		return errors.New("flannel has not written " + flannelSubnet + " (see kubectl -n kube-flannel get pods -o wide)")
	}
	// The kubelet evicts another pod to admit a static pod. That applies to a changed manifest too,
	// because the previous pod counts until it has terminated.
	if p.Now().Before(p.fullUntil) {
		return probe.ErrNodeFull
	}
	full, err := p.Node.Full(ctx)
	if err != nil {
		return fmt.Errorf("checking whether the node has room for the probe pod: %w", err)
	}
	if full {
		p.fullUntil = p.Now().Add(fullRetry)
		return probe.ErrNodeFull
	}
	// kubeadm creates the directory only on control planes.
	if err := os.MkdirAll(p.path(layout.Manifests), 0o700); err != nil {
		return err
	}
	// The temporary file's name starts with a dot, so the kubelet ignores it.
	return durable.WriteFile(p.path(layout.ProbePod), want, 0o600)
}

// Remove deletes the manifest. The kubelet then stops the pod.
func (p *Pod) Remove(context.Context) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if err := os.Remove(p.path(layout.ProbePod)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("removing the probe pod: %w", err)
	}
	return nil
}
