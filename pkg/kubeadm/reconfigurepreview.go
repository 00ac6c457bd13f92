package kubeadm

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"

	"gopkg.in/yaml.v3"

	"github.com/mustermetal/muster/pkg/agent"
	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/encryption"
	"github.com/mustermetal/muster/pkg/kubeadm/internal/config"
	"github.com/mustermetal/muster/pkg/kubeadm/internal/drift"
	"github.com/mustermetal/muster/pkg/layout"
	"github.com/mustermetal/muster/pkg/plan"
)

// Preview returns the manual changes that the proposed settings would overwrite. A value that comes from
// the current spec, or from the one that this server has until its turn, is not a manual change.
func (r *Reconfigurer) Preview(ctx context.Context, n plan.Node, spec, proposed cluster.Kubernetes) (reply agent.DriftReply, err error) {
	current, err := r.current(ctx)
	if err != nil {
		return reply, err
	}
	desired, err := r.render(ctx, n, proposed, current, "")
	if err == nil {
		err = r.checkSafe(proposed, current, desired)
	} else if proposed.Version != spec.Version {
		return reply, err // the next version's kubeadm may accept it
	}
	if errors.As(err, new(invalidConfiguration)) {
		reply.Refused = err.Error()
	} else if err != nil {
		return reply, err
	}
	expected, err := r.expected(ctx, n, spec, proposed, current)
	if err != nil {
		return reply, err
	}
	for _, name := range slices.Sorted(maps.Keys(desired)) {
		var others []drift.Settings
		for _, d := range expected {
			others = append(others, drift.Parse(d[name]))
		}
		lines := drift.Diff(drift.Parse(current[name]), drift.Parse(desired[name]), others...)
		if configMapKeys[name] != "" {
			name = "ConfigMap kube-system/" + name
		}
		if len(lines) > 0 {
			reply.Drift = append(reply.Drift, agent.Drift{Object: name, Diff: lines})
		}
	}
	return reply, nil
}

// expected renders the configurations other than proposed that muster may have written on this server.
func (r *Reconfigurer) expected(ctx context.Context, n plan.Node, spec, proposed cluster.Kubernetes, current documents) (all []documents, err error) {
	f, err := r.load()
	if err != nil {
		return nil, err
	}
	applied := spec
	if r.Cluster.ConfigurationRevision != 0 {
		applied = r.Own.Spec.Kubernetes
	}
	if f.Applied != "" {
		applied = cluster.Kubernetes{}
		if err := yaml.Unmarshal([]byte(f.Applied), &applied); err != nil {
			return nil, fmt.Errorf("reading %s: %w", layout.Configuration, err)
		}
	}
	same := func(a, b cluster.Kubernetes) bool { return reflect.DeepEqual(a.Components(), b.Components()) }
	for _, settings := range slices.CompactFunc([]cluster.Kubernetes{spec, applied}, same) {
		if same(settings, proposed) {
			continue
		}
		if d, err := r.render(ctx, n, settings, current, ""); err == nil {
			all = append(all, d)
		} else if !errors.As(err, new(invalidConfiguration)) {
			return nil, err
		}
	}
	return all, nil
}

// storageSettings decide where the cluster's data is. A component that looks elsewhere starts empty and
// reports that it is healthy, so a trial would not detect the damage.
var storageSettings = []struct {
	manifest string
	paths    []string
}{
	{etcdManifest, []string{"--data-dir", "--wal-dir", "--force-new-cluster", "spec.volumes[etcd-data].hostPath.path"}},
	{layout.APIServer, []string{"--etcd-prefix", "--etcd-servers-overrides"}},
}

// checkSafe rejects changes that would hide data or stop writes, and volumes that cannot be mounted.
func (r *Reconfigurer) checkSafe(settings cluster.Kubernetes, current, desired documents) error {
	if !r.controlPlane() {
		return nil
	}
	const remedy = "set the current value in the cluster file or, if it has no key for it, in a patch in " + layout.KubeadmPatches
	for _, s := range storageSettings {
		for _, path := range current.changed(desired, s.manifest) {
			if slices.Contains(s.paths, path) {
				return invalidConfiguration{fmt.Errorf("%s would change in %s, and the cluster would lose access to its data; %s", path, s.manifest, remedy)}
			}
		}
	}
	const provider = "--" + encryption.ConfigFlag
	switch was, is := drift.Parse(current[layout.APIServer])[provider], drift.Parse(desired[layout.APIServer])[provider]; {
	case was == "" && is != "" && !r.onlyDecrypts(is, settings.APIServer.ExtraVolumes):
		return invalidConfiguration{fmt.Errorf("%s is unreadable or does not list the identity provider first, so other API servers, or this one after a rollback, could not read new Secrets; "+
			"list identity first, apply the cluster file, and then reorder the providers", is)}
	case was != "" && was != is:
		return invalidConfiguration{fmt.Errorf("the API server would lose %s=%s, and could not read encrypted Secrets; %s", provider, was, remedy)}
	}
	quota := func(d documents) int64 {
		s, _ := config.EtcdPod.Parse(d[etcdManifest], "") // render has parsed it
		return config.BackendQuota(s.Args[config.BackendQuotaFlag])
	}
	if db, err := os.Stat(r.path(r.etcdDataDir() + "/member/snap/db")); err == nil && quota(desired) < quota(current) && fills(db.Size(), quota(desired)) {
		return invalidConfiguration{fmt.Errorf("the etcd database has %d MiB, so a quota of %d MiB would stop all writes; set %s to %d in spec.kubernetes.etcd.extraArgs",
			db.Size()>>20, quota(desired)>>20, config.BackendQuotaFlag, quota(current))}
	}
	server := Kubeadm{Root: r.Root}
	server.Cluster.Spec.Kubernetes = settings
	if err := server.checkVolumes(); err != nil {
		return invalidConfiguration{err}
	}
	return nil
}

// onlyDecrypts reports whether an EncryptionConfiguration, given by its path in the pod, writes plain text.
func (r *Reconfigurer) onlyDecrypts(path string, volumes []cluster.ExtraVolume) bool {
	onHost := path
	for _, v := range volumes {
		if rest, below := strings.CutPrefix(path+"/", filepath.Clean(v.MountPath)+"/"); below {
			onHost = filepath.Join(v.HostPath, rest)
		}
	}
	var file struct {
		Resources []struct {
			Providers []struct{ Identity *struct{} }
		}
	}
	data, err := os.ReadFile(r.path(onHost))
	plain := err == nil && yaml.Unmarshal(data, &file) == nil
	for _, resource := range file.Resources {
		plain = plain && len(resource.Providers) > 0 && resource.Providers[0].Identity != nil
	}
	return plain
}
