package kubeadm

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/mustermetal/muster/pkg/kubeadm/internal/config"
	"github.com/mustermetal/muster/pkg/kubeadm/internal/etcd"
	"github.com/mustermetal/muster/pkg/layout"
	"github.com/mustermetal/muster/pkg/plan"
)

// StepEtcdRejoin is in the journal while a member that lost its data joins anew.
const StepEtcdRejoin = "etcd-rejoin"

// etcdVolume is in the manifest of an etcd whose data nobody has moved.
const etcdVolume = " path: " + layout.EtcdData + "\n"

// EtcdEmpty says whether a control plane has no log of etcd, where kubeadm keeps it.
func EtcdEmpty(root string) bool {
	return !exists(filepath.Join(root, etcdMemberDir, "wal")) && etcdInPlace(root)
}

func etcdInPlace(root string) bool {
	manifest, _ := os.ReadFile(filepath.Join(root, etcdManifest)) // without one it names no directory
	data, _ := config.FlagValue(manifest, "data-dir")
	log, _ := config.FlagValue(manifest, "wal-dir")
	return data == layout.EtcdData && log == "" && strings.Contains(string(manifest), etcdVolume)
}

// joinsOnly has etcd, should it start without data, join these members. Without any it then
// refuses to start. What kubeadm writes at init and at an upgrade would found an empty cluster.
func (k *Kubeadm) joinsOnly(others ...string) (changed bool, err error) {
	manifest, err := os.ReadFile(k.path(etcdManifest))
	if err != nil {
		return false, err
	}
	is := func(name string) string {
		value, _ := config.FlagValue(manifest, name) // SetFlags has the error
		return value
	}
	args := []config.Arg{
		{Name: "initial-cluster", Value: strings.Join(append(others, is("name")+"="+is("initial-advertise-peer-urls")), ",")},
		{Name: "initial-cluster-state", Value: "existing"},
	}
	if !slices.ContainsFunc(args, func(a config.Arg) bool { return is(a.Name) != a.Value }) {
		return false, nil
	}
	if manifest, err = config.SetFlags(manifest, args); err != nil {
		return false, err
	}
	return true, k.put(etcdManifest, manifest, 0o600)
}

// Lost says whether this member has lost its data, or is on its way back.
func (e EtcdData) Lost() bool {
	j := e.Kubeadm.Journal
	return EtcdEmpty(e.Kubeadm.Root) || j.Started(StepEtcdRejoin) && !j.Done(StepEtcdRejoin)
}

// Hold keeps a member that has lost its data from starting as what it was: it would found
// another cluster, or break what it promised to the others.
func (e EtcdData) Hold() error {
	k := e.Kubeadm
	if _, err := os.Stat(k.path(layout.EtcdRejoins)); err == nil || !EtcdEmpty(k.Root) {
		return nil
	}
	_, err := k.joinsOnly()
	return err
}

// Rejoin makes it a new member, through the etcd of another control plane. It is called
// until it succeeds: the list of members says how far it is.
func (e EtcdData) Rejoin(ctx context.Context, n plan.Node, through netip.Addr) error {
	k := e.Kubeadm
	client, err := k.etcdHTTPClient()
	if err != nil {
		return err
	}
	defer client.CloseIdleConnections()
	g := etcd.New(etcd.Deps{HTTP: client, URL: etcd.ClientURL(through)})
	members, err := g.List(ctx, true)
	if err != nil {
		return err
	}
	var own etcd.Member
	var others []string
	for _, m := range members {
		if etcd.PeerAddress(m.PeerURLs) == n.Private {
			own = m
			continue
		}
		for _, url := range m.PeerURLs {
			others = append(others, m.Name+"="+url)
		}
	}
	if EtcdEmpty(k.Root) {
		slices.Sort(others)
		return e.learn(ctx, g, own, n, others)
	}
	if own.ID == "" {
		return fmt.Errorf("the local etcd member was removed from the etcd cluster while it was catching up; move %s/member aside", layout.EtcdData)
	}
	if own.IsLearner {
		if err := g.Promote(ctx, own.ID); err != nil {
			return err
		}
	}
	return errors.Join(os.RemoveAll(k.path(layout.EtcdRejoins)), k.Journal.Finish(StepEtcdRejoin))
}

// learn replaces the member that this server was by a learner, and lets that start. It always
// returns an error, as a learner is not there yet.
func (e EtcdData) learn(ctx context.Context, g etcd.Client, own etcd.Member, n plan.Node, others []string) error {
	k := e.Kubeadm
	if own.Name != "" { // it has run before
		if err := g.RemoveOnce(ctx, own.ID); err != nil {
			return err
		}
	}
	if own.Name != "" || own.ID == "" {
		if err := k.Journal.Start(StepEtcdRejoin); err != nil {
			return err
		}
		if err := g.AddLearner(ctx, n.Private); err != nil {
			return err
		}
	}
	if _, err := k.joinsOnly(others...); err != nil {
		return err
	}
	if err := errors.Join(k.put(layout.EtcdRejoins, nil, 0o600), k.Resume(ctx)); err != nil {
		return err
	}
	return errors.New("the local etcd member was added as a learner, and has not started yet (see crictl ps -a)")
}
