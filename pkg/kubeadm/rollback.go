package kubeadm

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/mustermetal/muster/pkg/kubeapi"
	"github.com/mustermetal/muster/pkg/layout"
	"github.com/mustermetal/muster/pkg/plan"
)

const etcdManifest = layout.Manifests + "/etcd.yaml"

// manifests are those that kubeadm writes over.
func manifests() []string {
	return []string{etcdManifest, layout.APIServer, layout.Manifests + "/kube-controller-manager.yaml", layout.Manifests + "/kube-scheduler.yaml"}
}

// kubeletFiles are the kubelet's configuration and flags, which kubeadm writes over too.
var kubeletFiles = []string{layout.KubeletData + "/config.yaml", layout.KubeletData + "/kubeadm-flags.env"}

// layMissing brings back files that a power loss took while kubeadm exchanged them: it moves a
// manifest away before it lays the next, and syncs nothing.
func (u *Upgrades) layMissing(ctx context.Context, f *upgradeFile) error {
	whole := func(path string) bool {
		info, err := os.Stat(u.path(path))
		return err == nil && info.Size() > 0 && (filepath.Ext(path) != ".yaml" || !torn(u.path(path)))
	}
	ofKubelet := slices.DeleteFunc(slices.Clone(kubeletFiles), whole)
	if err := u.layFormer(f, append(slices.DeleteFunc(manifests(), whole), ofKubelet...)); err != nil || len(ofKubelet) == 0 {
		return err
	}
	return u.Units.Restart(ctx, layout.UnitKubelet)
}

// tryKubelet puts the new kubelet in the place of the former one, which stays beside it, and
// returns when Kubernetes calls the node Ready with it, and goes on to. Containers run on.
func (u *Upgrades) tryKubelet(ctx context.Context, n plan.Node, f *upgradeFile) error {
	place := u.path(u.Prefix.Bin() + "/kubelet")
	version, err := u.running(ctx)
	if _, kept := os.Stat(place + formerSuffix); err != nil && kept != nil {
		return err // else it is the new one that does not even run
	}
	if err == nil && version != f.To {
		if err := os.Remove(place + formerSuffix); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("backing up the previous kubelet: %w", err)
		}
		if err := os.Link(place, place+formerSuffix); err != nil {
			return fmt.Errorf("backing up the previous kubelet: %w", err)
		}
		if err := u.install(f.To, "kubelet"); err != nil {
			return err
		}
	}
	if err := errors.Join(u.dropStaleCheckpoints(f), u.Units.Restart(ctx, layout.UnitKubelet)); err != nil {
		return err
	}
	// Only the node's status counts, unless this kubelet has taken its own API server down.
	worker := !u.controlPlane()
	inconclusive := func(err error) bool {
		return errors.As(err, new(nodeUnread)) && (worker || busy(err) || errors.As(err, new(*kubeapi.StatusError)))
	}
	check := func(ctx context.Context) error {
		node, found, err := u.nodeNamed(ctx, n.Name)
		switch {
		case err != nil:
			return nodeUnread{err}
		case !found:
			return fmt.Errorf("node %s not found", n.Name)
		case node.Version != f.To:
			return fmt.Errorf("kubelet %s has not reported node status; see journalctl -u kubelet", f.To)
		case !node.Ready:
			return fmt.Errorf("the node is not Ready with kubelet %s: %s", f.To, node.Reason)
		}
		return nil
	}
	return trial{check: check, inconclusive: inconclusive, remote: worker, steady: kubeletSteady, within: kubeletDeadline, busyTimeout: u.busyTimeout()}.run(ctx)
}

// nodeUnread is a request for the node that failed.
type nodeUnread struct{ error }

func (e nodeUnread) Unwrap() error { return e.error }

func (u *Upgrades) nodeNamed(ctx context.Context, name string) (Node, bool, error) {
	if u.node != nil {
		return u.node(ctx, name)
	}
	api, _, err := u.own()
	if err != nil {
		return Node{}, false, err
	}
	return api.Node(ctx, name)
}

// formerSuffix is what the name of a program ends with that was in this place before.
const formerSuffix = ".former"

// install puts a program of a version in its place, at once and for good.
func (u *Upgrades) install(version, name string) (err error) {
	from, place := u.path(filepath.Join(layout.Versions, version, name)), u.path(u.Prefix.Bin()+"/"+name)
	defer func() {
		if err != nil {
			err = fmt.Errorf("installing %s %s: %w", name, version, err)
		}
	}()
	in, err := os.Open(from)
	if err != nil {
		return err
	}
	defer in.Close()
	part := filepath.Join(filepath.Dir(place), "."+name+".part")
	_ = os.Remove(part) // an interrupted one; the next line says why it cannot be written
	out, err := os.OpenFile(part, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o755)
	if err != nil {
		return err
	}
	_, err = io.Copy(out, in)
	if err == nil {
		err = out.Chmod(0o755) // whatever the umask says
	}
	if err := errors.Join(err, out.Sync(), out.Close()); err != nil {
		return errors.Join(err, os.Remove(part))
	}
	if err := os.Rename(part, place); err != nil {
		return err
	}
	return u.Flush(filepath.Dir(place))
}

// finish exchanges the programs that nothing runs.
func (u *Upgrades) finish(version string) error {
	for _, name := range []string{"kubeadm", "kubectl"} {
		if err := u.install(version, name); err != nil {
			return err
		}
	}
	return u.removeWayBack()
}

// removeWayBack also removes kubeadm's copies of etcd's data, which have all Secrets.
func (u *Upgrades) removeWayBack() error {
	copies, err := filepath.Glob(u.path(kubeadmTemp + "/kubeadm-backup-*"))
	if err != nil {
		return err
	}
	for _, path := range append(copies, u.path(u.Prefix.Bin()+"/kubelet")+formerSuffix) {
		if err := os.RemoveAll(path); err != nil {
			return fmt.Errorf("removing the rollback files: %w", err)
		}
	}
	return nil
}

// goBack brings the former kubelet back with its configuration, and the former manifests
// where the new ones have not proved good. kubeadm did so already, unless it was killed.
func (u *Upgrades) goBack(ctx context.Context, n plan.Node, f *upgradeFile) error {
	place := u.path(u.Prefix.Bin() + "/kubelet")
	if err := os.Rename(place+formerSuffix, place); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("restoring the previous kubelet: %w", err)
	}
	if err := errors.Join(u.removeEtcdCopies(), u.layMissing(ctx, f), u.dropStaleCheckpoints(f), u.layFormer(f, append(manifests()[1:], kubeletFiles...))); err != nil {
		return err
	}
	if err := u.rollBackEtcd(ctx, n, f); err != nil {
		return err
	}
	if _, written := f.Former[layout.APIServer]; written {
		// The kubelet has to see the manifests change, for the reason of guardEtcd. It looks every
		// 20 s, and is restarted whatever comes of it.
		healthy, _ := u.looks()
		wait, cancel := context.WithTimeout(ctx, u.planeTimeout())
		defer cancel()
		_ = awaitSteady(wait, 30*time.Second, healthy)
	}
	if err := u.Units.Restart(ctx, layout.UnitKubelet); err != nil {
		return fmt.Errorf("the previous kubelet failed to start: %w", err)
	}
	return nil
}

// layFormer writes files as they were, unless they are; the kubelet's at its next start.
func (u *Upgrades) layFormer(f *upgradeFile, paths []string) error {
	for _, path := range paths {
		was, had := f.Former[path]
		if had && path == layout.APIServer {
			was = u.keepingEncryption(was)
		}
		if is, err := os.ReadFile(u.path(path)); !had || err == nil && bytes.Equal(is, was) {
			continue
		}
		if name, is := strings.CutPrefix(path, layout.KubeletData); is {
			path = layout.KubeletStaged + name
		}
		if err := errors.Join(os.MkdirAll(filepath.Dir(u.path(path)), 0o700), u.put(path, was, 0o600)); err != nil {
			return err
		}
	}
	return nil
}
