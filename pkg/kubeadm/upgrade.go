package kubeadm

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"
	"sync"
	"time"

	"gopkg.in/yaml.v3"

	"github.com/mustermetal/muster/pkg/kubeadm/internal/config"
	"github.com/mustermetal/muster/pkg/layout"
	"github.com/mustermetal/muster/pkg/plan"
)

// Upgrades carry other versions of Kubernetes out on this server, whose programs lie in
// layout.Versions. When that may be is decided elsewhere.
type Upgrades struct {
	*Kubeadm
	Prefix     layout.Prefix
	Containers Containers
	Run        func(ctx context.Context, name string, args ...string) ([]byte, error) // runs a program and returns what it prints
	Now        func() time.Time

	asked struct { // the kubelet, for its version
		sync.Mutex
		file    fs.FileInfo
		version string
	}
	unsaved unsavedState

	// Tests have their own; nil: API server, etcd and node of this server.
	healthy func(ctx context.Context) error
	members func(ctx context.Context) ([]plan.EtcdMember, error)
	node    func(ctx context.Context, name string) (Node, bool, error)
	share   func(ctx context.Context, change config.Edit) error // edits kubeadm-config
}

// Times of an upgrade.
const (
	planeDeadline   = 5 * time.Minute // for API server and a small etcd to be healthy; see planeTimeout
	kubeletDeadline = 3 * time.Minute // within which the new kubelet has to be Ready
	kubeletSteady   = time.Minute     // for which it has to stay so, longer than Kubernetes needs to miss one
	upgradeTries    = 3               // of kubeadm, where it failed before it touched a component
)

// componentFailed is in what kubeadm says when a component did not come up, and the former
// manifests are back (cmd/kubeadm/app/phases/upgrade/staticpods.go, rollbackOldManifests).
const componentFailed = "couldn't upgrade control plane"

// running is the version of this server's kubelet.
func (u *Upgrades) running(ctx context.Context) (string, error) {
	out, err := u.Run(ctx, u.Prefix.Bin()+"/kubelet", "--version")
	if err != nil {
		return "", fmt.Errorf("getting the kubelet version: %w", err)
	}
	return strings.TrimPrefix(strings.TrimSpace(string(out)), "Kubernetes "), nil
}

// Last is the last upgrade on this server.
func (u *Upgrades) Last() (plan.UpgradeState, error) {
	f, err := u.read()
	if err != nil || f == nil {
		return plan.UpgradeState{}, err
	}
	return plan.UpgradeState{From: f.From, To: f.To, Stage: f.Stage, Why: f.Why}, nil
}

// Forget removes what is left of the last upgrade.
func (u *Upgrades) Forget() error {
	return errors.Join(u.removeWayBack(), u.removeState(layout.KubernetesUpgrade))
}

// Begin writes down that this server goes to a version, with the way back. Nothing has
// changed yet; GoOn does the work.
func (u *Upgrades) Begin(ctx context.Context, to string) error {
	from, err := u.running(ctx)
	if err != nil {
		return err
	}
	f := upgradeFile{From: from, To: to, Stage: plan.UpgradeKubeadm, Since: u.Now(), Former: map[string][]byte{}}
	if u.controlPlane() {
		version, err := u.clusterVersion(ctx)
		if err != nil {
			return err
		}
		f.First = version != to
	}
	for _, path := range append(manifests(), kubeletFiles...) {
		data, err := os.ReadFile(u.path(path))
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err != nil {
			return fmt.Errorf("backing up files before the upgrade to Kubernetes %s: %w", to, err)
		}
		f.Former[path] = data
	}
	return u.write(f)
}

// GoOn does the stage at which the upgrade on the disk is. Its error says what hinders it,
// and it is called again; one that went back is over, and Last says why.
func (u *Upgrades) GoOn(ctx context.Context, n plan.Node) error {
	f, err := u.read()
	if err != nil || f == nil || f.Stage.Over() {
		return err
	}
	next, again := plan.UpgradeBack, false
	switch f.Stage {
	case plan.UpgradeKubeadm:
		next = plan.UpgradeKubelet
		err = u.kubeadmStage(ctx, n, f)
		again = !errors.As(err, new(fatal)) && f.Tries+1 < upgradeTries
	case plan.UpgradeKubelet:
		next, err = plan.UpgradeFinish, u.tryKubelet(ctx, n, f)
	case plan.UpgradeFinish:
		next, again = plan.UpgradeDone, true
		// Restarting etcd's leader fails the writes in flight, and any restart makes the others scan.
		if err = u.finish(f.To); !f.EtcdKept {
			err = errors.Join(err, u.guardEtcd(ctx))
		}
	case plan.UpgradeBack:
		next, again = plan.UpgradeReturned, true
		err = u.goBack(ctx, n, f)
	default:
		return fmt.Errorf("unknown Kubernetes upgrade stage %q in %s", f.Stage, layout.KubernetesUpgrade)
	}
	if ctx.Err() != nil {
		return ctx.Err() // the next run of the agent goes on
	}
	if errors.As(err, new(hindered)) {
		return err
	}
	if err != nil && again {
		f.Tries++
		return errors.Join(err, u.write(*f))
	}
	if err != nil {
		next, f.Why = plan.UpgradeBack, reason(err)
	}
	f.Stage, f.Since, f.Tries = next, u.Now(), 0
	if next.Over() {
		f.Former = nil
	}
	return u.write(*f)
}

// kubeadmStage runs kubeadm, and drops the former manifests from the way back once the new
// control plane serves. When kubeadm fails after that, at the add-ons, the former API server may
// not read what the new one wrote.
func (u *Upgrades) kubeadmStage(ctx context.Context, n plan.Node, f *upgradeFile) error {
	err := u.runKubeadm(ctx, n, f)
	if err != nil {
		switch serves, unknown := u.serves(ctx, f.To); {
		case busy(unknown) && !errors.As(err, new(fatal)):
			return hindered{errors.Join(err, unknown)}
		case !serves:
			return err
		}
	}
	manifest, unread := os.ReadFile(u.path(etcdManifest))
	f.EtcdKept = unread == nil && bytes.Equal(manifest, f.Former[etcdManifest])
	for _, path := range manifests() {
		delete(f.Former, path)
	}
	return err
}

// serves reports whether the new control plane runs here and in kubeadm's configuration.
func (u *Upgrades) serves(ctx context.Context, version string) (bool, error) {
	if u.apiServerVersion() != version {
		return false, nil
	}
	stored, err := u.clusterVersion(ctx)
	if err != nil || stored != version {
		return false, err
	}
	healthy, _ := u.looks()
	err = healthy(ctx)
	return err == nil, err
}

// reason is an error in one line: of what kubeadm logged, the one that says why it ended.
func reason(err error) string {
	text := err.Error()
	if _, last, found := strings.Cut(text, "\n  error: "); found {
		text = "kubeadm upgrade: " + last
	}
	return strings.Join(strings.Fields(text), " ")
}

// runKubeadm has the new kubeadm exchange the control plane's pods, where there are any, and
// the kubelet's configuration. It goes back by itself when a component does not come up.
func (u *Upgrades) runKubeadm(ctx context.Context, n plan.Node, f *upgradeFile) error {
	underway, err := u.Units.Activating(ctx, layout.UnitKubeadmUpgrade) // it may have outlived the agent
	if err != nil {
		return err
	}
	if !underway {
		// A power loss may have come between two manifests, or before one was written back.
		if err := errors.Join(u.removeEtcdCopies(), removeTorn(u.Root), u.layMissing(ctx, f)); err != nil {
			return err
		}
		if err := u.planeStands(ctx); err != nil {
			return err
		}
		// After a power loss kubeadm would use its tries up before the node is back.
		if node, _, err := u.nodeNamed(ctx, n.Name); err != nil || !node.Ready {
			return hindered{cmp.Or(err, errors.New("the node is not Ready: "+node.Reason))}
		}
		if err := u.layUpgrade(ctx, n, f); err != nil {
			return err
		}
	}
	if err := u.Units.Start(ctx, layout.UnitKubeadmUpgrade); err != nil {
		return u.kubeadmFailed(ctx, f, err)
	}
	if err := u.Flush(u.path(layout.Kubernetes), u.path(layout.KubeletData)); err != nil {
		return err
	}
	return u.planeStands(ctx)
}

// kubeadmFailed classifies a failed run of kubeadm as fatal, as hindered, or as one of upgradeTries.
func (u *Upgrades) kubeadmFailed(ctx context.Context, f *upgradeFile, err error) error {
	switch {
	case ctx.Err() != nil: // kubeadm is still running
		return err
	case strings.Contains(err.Error(), componentFailed) || u.etcdFailed(ctx, f.To, err):
		// A copy may have filled the disk, and the rollback has to be recorded there.
		return fatal{errors.Join(err, u.removeEtcdCopies())}
	case says(err, throttledTexts...), says(err, slowTexts...) && u.Now().Sub(f.Since) < u.busyTimeout():
		return hindered{fmt.Errorf("the API server is overloaded, so kubeadm upgrade will be retried: %s", reason(err))}
	}
	return err
}

func (u *Upgrades) layUpgrade(ctx context.Context, n plan.Node, f *upgradeFile) error {
	if err := cmp.Or(u.layFiles(n, nil), u.shareEssentials(ctx)); err != nil {
		return err
	}
	etcd, err := u.etcdChanges(ctx, f.To)
	if err != nil {
		return err
	}
	file, err := config.Upgrade(u.Cluster.Spec.Kubernetes, f.To, etcd, u.planeTimeout())
	if err != nil {
		return err
	}
	if err := u.put(layout.UpgradeEnv, config.UpgradeEnv(f.To, f.First), 0o600); err != nil {
		return err
	}
	return u.put(layout.UpgradeConfig, file, 0o600)
}

// tagOf is the tag of an image, if that is its name.
func tagOf(image, name string) (string, bool) {
	_, tag, found := strings.Cut(image[strings.LastIndex(image, "/")+1:], name+":")
	return tag, found
}

// planeStands returns when the API server of this control plane is healthy, and all members
// of etcd vote. Another member that is away hinders the upgrade and does not end it. A worker
// has neither.
func (u *Upgrades) planeStands(ctx context.Context) error {
	if !u.controlPlane() {
		return nil
	}
	healthy, members := u.looks()
	err := trial{check: healthy, inconclusive: busy, within: u.planeTimeout(), busyTimeout: u.busyTimeout()}.run(ctx)
	if errors.As(err, new(hindered)) {
		return err
	}
	if err != nil {
		return fatal{fmt.Errorf("the local API server is not healthy: %w", err)}
	}
	all, err := members(ctx)
	if err != nil {
		return hindered{fmt.Errorf("etcd is not responding: %w", err)}
	}
	if err := plan.AllVote(all); err != nil {
		return hindered{err}
	}
	return nil
}

func (u *Upgrades) looks() (healthy func(context.Context) error, members func(context.Context) ([]plan.EtcdMember, error)) {
	if u.healthy == nil {
		return u.Healthy, u.EtcdMembers
	}
	return u.healthy, u.members
}

// guardEtcd restarts a member of several once, so that it cannot start without its data. The
// kubelet must not restart meanwhile: without an API server it would never end the former pod.
func (u *Upgrades) guardEtcd(ctx context.Context) error {
	if !u.controlPlane() {
		return nil
	}
	_, members := u.looks()
	all, err := members(ctx)
	if err = cmp.Or(err, plan.AllVote(all)); err != nil || len(all) == 1 {
		return err
	}
	was, err := u.Containers.Began(ctx, "etcd")
	if err != nil {
		return err
	}
	if changed, err := u.joinsOnly(); err != nil || !changed {
		return err
	}
	restart, cancel := context.WithTimeout(ctx, u.planeTimeout())
	defer cancel()
	return cmp.Or(awaitAnother(restart, u.Containers, "etcd", was), u.planeStands(ctx))
}

// A hindered upgrade waits, because the error says nothing about the new version. After a fatal
// error it is rolled back without another try.
type (
	hindered struct{ error }
	fatal    struct{ error }
)

func (u *Upgrades) controlPlane() bool {
	_, err := os.Stat(u.path(layout.AdminConf))
	return err == nil
}

// clusterVersion is the version that control planes have or go to, as kubeadm stored it.
func (k *Kubeadm) clusterVersion(ctx context.Context) (string, error) {
	data, _, err := k.ConfigMap(ctx, configurationMap)
	if err != nil {
		return "", err
	}
	var c struct {
		Version string `yaml:"kubernetesVersion"`
	}
	if err := yaml.Unmarshal([]byte(data[config.ClusterKind]), &c); err != nil || c.Version == "" {
		return "", fmt.Errorf("cannot read kubernetesVersion from ConfigMap kube-system/%s: %w", configurationMap, errors.Join(err, errors.New("kubeadm init writes this field, and every upgrade requires it")))
	}
	return c.Version, nil
}
