package kubeadm

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net/netip"
	"os"
	"path/filepath"
	"time"

	"github.com/mustermetal/muster/pkg/kubeapi"
	"github.com/mustermetal/muster/pkg/layout"
	"github.com/mustermetal/muster/pkg/name"
	"github.com/mustermetal/muster/pkg/plan"
)

// Resume starts what a reboot left stopped: containerd and the kubelet. The
// error of a kubelet that the fence holds back says so.
func (k *Kubeadm) Resume(ctx context.Context) error {
	for _, unit := range []string{layout.UnitContainerd, layout.UnitKubelet} {
		if err := k.Units.Start(ctx, unit); err != nil {
			return err
		}
	}
	return nil
}

// Healthy is nil when the API server of this server is ready. ctx should bound
// it to a second or so.
func (k *Kubeadm) Healthy(ctx context.Context) error {
	api, err := k.ownAPI()
	if err != nil {
		return err
	}
	return api.Readyz(ctx)
}

// ownAPI is the API server of this server, asked without rights.
func (k *Kubeadm) ownAPI() (*API, error) {
	at, err := localServer(k.Root)
	if err != nil {
		return nil, err
	}
	ca, err := os.ReadFile(filepath.Join(k.path(layout.KubernetesPKI), caCert))
	if err != nil {
		return nil, fmt.Errorf("reading the cluster CA: %w", err)
	}
	return NewAPI(at, ca)
}

// JoinToken makes a token for one join of a node through the API server of this
// control plane.
func (k *Kubeadm) JoinToken(ctx context.Context, node string) (string, error) {
	joins, err := name.ParseNode(node)
	if err != nil {
		return "", err
	}
	api, err := k.admin()
	if err != nil {
		return "", err
	}
	token, err := api.CreateBootstrapToken(ctx, joins, joinTokenTTL)
	return token.Reveal(), err
}

// NodeAt is the address of a node, as the API server of this control plane knows it;
// none when there is no such node.
func (k *Kubeadm) NodeAt(ctx context.Context, node string) (netip.Addr, error) {
	api, err := k.admin()
	if err != nil {
		return netip.Addr{}, err
	}
	n, _, err := api.Node(ctx, node)
	return n.InternalIP, err
}

// NodeState says how a node stands. On a control plane it asks the API server of this
// server, on a worker the endpoint, with the kubelet's rights, which suffice for its
// own node.
func (k *Kubeadm) NodeState(ctx context.Context, name string) (plan.NodeState, error) {
	api, worker, err := k.own()
	if err != nil {
		return plan.NodeState{}, err
	}
	n, found, err := api.Node(ctx, name)
	return plan.NodeState{
		Ready: found && n.Ready, Cordoned: n.Cordoned, Missing: err == nil && !found, Incomplete: found && k.returning(),
		EtcdFull: !worker && k.etcdFull(ctx),
	}, err
}

// own is the API as this server asks it of its own node.
func (k *Kubeadm) own() (api *API, worker bool, err error) {
	api, err = k.admin()
	if worker = errors.Is(err, fs.ErrNotExist); worker {
		api, err = k.open(layout.KubeletConf, netip.AddrPort{})
	}
	return api, worker, err
}

// server is the API server of this server.
func (k *Kubeadm) server(n plan.Node) netip.AddrPort {
	if k.at != nil {
		return k.at(n.Private)
	}
	return netip.AddrPortFrom(n.Private, plan.APIServerPort)
}

func (k *Kubeadm) admin() (*API, error) {
	at, err := localServer(k.Root)
	if err != nil {
		return nil, err
	}
	a, err := kubeapi.Load(k.Root, layout.AdminConf)
	if err != nil {
		return nil, fmt.Errorf("reading %s: %w", layout.AdminConf, err)
	}
	return &API{k.Kept.API(a.At(at))}, nil
}

// open is OpenAPI below the root.
func (k *Kubeadm) open(path string, at netip.AddrPort) (*API, error) {
	a, err := kubeapi.Load(k.Root, path)
	if err != nil {
		return nil, fmt.Errorf("reading %s: %w", path, err)
	}
	if at.IsValid() {
		a = a.At(at)
	}
	return &API{a.API()}, nil
}

func (k *Kubeadm) alive(ctx context.Context, at netip.AddrPort, a Authorities) bool {
	// 3 s: an API server that is slower than that is not one to build on.
	ctx, cancel := context.WithTimeout(ctx, 3*time.Second)
	defer cancel()
	api, err := NewAPI(at, a.CA())
	return err == nil && api.Livez(ctx) == nil
}

// registerDeadline bounds the wait for the node after kubeadm said it is done.
// The kubelet registers within seconds; on a worker the endpoint may still move.
const registerDeadline = 3 * time.Minute

// registered waits until the API server answers and knows the node.
func (k *Kubeadm) registered(ctx context.Context, conf string, at netip.AddrPort, name string) error {
	ctx, cancel := context.WithTimeoutCause(ctx, registerDeadline, fmt.Errorf("timed out after %s", registerDeadline))
	defer cancel()
	tick := time.NewTicker(500 * time.Millisecond)
	defer tick.Stop()
	last := errors.New("node not found")
	for {
		api, err := k.open(conf, at)
		var found bool
		if err == nil {
			_, found, err = api.Node(ctx, name)
		}
		if found {
			return nil
		}
		if err != nil && ctx.Err() == nil {
			last = err
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("kubeadm succeeded, but node %s is not registered: %w: %w; see journalctl -u kubelet", name, context.Cause(ctx), last)
		case <-tick.C:
		}
	}
}
