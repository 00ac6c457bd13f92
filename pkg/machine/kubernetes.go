package machine

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/mustermetal/muster/pkg/bootstrap"
	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/durable"
	"github.com/mustermetal/muster/pkg/host"
	"github.com/mustermetal/muster/pkg/kubeadm"
	"github.com/mustermetal/muster/pkg/kubeapi"
	"github.com/mustermetal/muster/pkg/layout"
	"github.com/mustermetal/muster/pkg/plan"
	"github.com/mustermetal/muster/pkg/systemd"
)

// kubernetes is kubeadm as the flow sees it: a node that muster did not make
// ends the attempts.
type kubernetes struct{ *kubeadm.Kubeadm }

func newKubernetes(c cluster.Cluster, units *systemd.Manager, journal *durable.Journal) kubernetes {
	return kubernetes{&kubeadm.Kubeadm{Cluster: c, Units: units, Journal: journal, Write: durable.WriteFile, Flush: durable.Flush, WriteThrough: durable.WriteThrough, Root: "/", Kept: new(kubeapi.Kept)}}
}

// Resume starts a node, and gives its API server what a revision of the spec says. Without
// one a server goes by what it joined with: its own user-data may be older than the cluster.
func (k kubernetes) Resume(ctx context.Context) error {
	if err := k.Kubeadm.Resume(ctx); err != nil {
		return err
	}
	if kept, err := readSpec(layout.Spec, k.Cluster.Spec.ID); err != nil || kept == nil {
		return nil // status says why one that was kept is not run by
	}
	return k.Revise()
}

func (k kubernetes) Init(ctx context.Context, n plan.Node) error {
	return final(k.Kubeadm.Init(ctx, n))
}

func (k kubernetes) Join(ctx context.Context, n plan.Node, j plan.Join) error {
	return final(k.Kubeadm.Join(ctx, n, j))
}

func final(err error) error {
	if errors.Is(err, kubeadm.ErrNotOurs) {
		return bootstrap.Permanent(err)
	}
	return err
}

// openAdminAPI connects to this control plane's API server with admin.conf.
func openAdminAPI() (*kubeapi.API, error) {
	admin, err := kubeadm.OpenAdmin("/")
	if err != nil {
		return nil, err
	}
	return admin.API, nil
}

// newCertificates are Kubernetes' own on this server.
func newCertificates(units *systemd.Manager) *kubeadm.Certificates {
	return &kubeadm.Certificates{
		Version: kubeadmVersion, Units: units, Containers: containers(),
		Write: durable.WriteFile, Flush: durable.Flush, Root: "/",
	}
}

func kubeadmVersion(ctx context.Context) (string, error) {
	out, err := host.Run(ctx, ownPrefix().Bin()+"/kubeadm", "version", "--output", "short")
	if err != nil {
		return "", fmt.Errorf("getting the kubeadm version: %w", err)
	}
	return strings.TrimSpace(string(out)), nil
}
