package kubeadm

import (
	"context"
	"fmt"
	"net/http"
	"net/netip"

	"github.com/mustermetal/muster/pkg/kubeadm/internal/etcd"
	"github.com/mustermetal/muster/pkg/kubeapi"
	"github.com/mustermetal/muster/pkg/plan"
)

func (k *Kubeadm) localEtcdClient() (etcd.Client, error) {
	at, err := localServer(k.Root)
	if err != nil {
		return etcd.Client{}, err
	}
	client, err := k.etcdHTTPClient()
	return etcd.New(etcd.Deps{HTTP: client, URL: etcd.ClientURL(at.Addr())}), err
}

// EtcdMembers lists the members of etcd and asks each whether it is healthy.
func (k *Kubeadm) EtcdMembers(ctx context.Context) ([]plan.EtcdMember, error) {
	g, err := k.localEtcdClient()
	if err != nil {
		return nil, err
	}
	defer g.Close()
	return g.Members(ctx)
}

// EtcdLearners lists the members that have no vote, and asks none of them or the others
// anything: one that has just got its vote would keep the caller waiting (see Votes).
func (k *Kubeadm) EtcdLearners(ctx context.Context) ([]plan.EtcdMember, error) {
	g, err := k.localEtcdClient()
	if err != nil {
		return nil, err
	}
	defer g.Close()
	return g.Learners(ctx)
}

// EtcdHas says whether etcd has a member of a node's name or at its address, learner
// or voter, as its majority knows at this moment: the one asked may be behind.
func (k *Kubeadm) EtcdHas(ctx context.Context, node string, address netip.Addr) (bool, error) {
	g, err := k.localEtcdClient()
	if err != nil {
		return false, err
	}
	defer g.Close()
	return g.HasMember(ctx, node, address)
}

// RemoveEtcdMember takes a member out, unless it is gone.
func (k *Kubeadm) RemoveEtcdMember(ctx context.Context, id uint64) error {
	g, err := k.localEtcdClient()
	if err != nil {
		return err
	}
	defer g.Close()
	return g.Remove(ctx, id)
}

// DeleteNode takes a node out of Kubernetes, unless it is gone.
func (k *Kubeadm) DeleteNode(ctx context.Context, name string) error {
	api, err := k.admin()
	if err != nil {
		return err
	}
	return api.deleteNode(ctx, name)
}

func (a *API) deleteNode(ctx context.Context, name string) error {
	err := a.Call(ctx, http.MethodDelete, nodePath(name), nil, nil)
	if err != nil && !kubeapi.HasCode(err, http.StatusNotFound) {
		return fmt.Errorf("deleting node %s: %w", name, err)
	}
	return nil
}
