package kubeadm

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"gopkg.in/yaml.v3"

	"github.com/mustermetal/muster/pkg/election"
	"github.com/mustermetal/muster/pkg/kubeadm/internal/config"
	"github.com/mustermetal/muster/pkg/layout"
	"github.com/mustermetal/muster/pkg/plan"
)

// Rebuild makes a new server a control plane around its restored etcd. It counts as a join, and
// leaves out what kubeadm would write into a new cluster.
func (r Restorer) Rebuild(ctx context.Context, n plan.Node, life election.Life) error {
	k, saved := *r.Kubeadm, r.saved(life)
	bundle, err := saved.Authorities()
	if err == nil {
		err = k.AdoptAuthorities(bundle, saved.NodeCA())
	}
	a, unread := ReadAuthorities(k.authorityDir())
	keys, unknown := k.encryptionFile()
	if err := cmp.Or(err, unread, unknown); err != nil {
		return err
	}
	spec := &k.Cluster.Spec.Kubernetes
	spec.Version, spec.EncryptSecrets = r.Version(life), !keys.None()
	spec.SkipPhases = append([]string{"upload-config", "upload-certs", "bootstrap-token", "addon", "show-join-command"}, spec.SkipPhases...)
	return k.execute(ctx, run{
		step: Finish, journal: StepJoin, unit: layout.UnitKubeadmRestore, file: layout.RestoreConfig,
		prepare: func() ([]byte, error) {
			file, err := k.prepareInit(n, a, Finish)
			if err = cmp.Or(err, r.copyOperatorFiles(life)); err != nil {
				return nil, err
			}
			return config.ApplyToInit(file, r.withSavedSettings(life))
		},
		verify: func(ctx context.Context) error { return k.registered(ctx, layout.AdminConf, k.server(n), n.Name) },
	})
}

// withSavedSettings overrides the cluster file with the snapshot's manifests, which also have what
// was changed by hand. It raises a quota that the database has filled: on a new server the operator
// has no manifest to edit.
func (r Restorer) withSavedSettings(life election.Life) config.Edit {
	return func(configuration *yaml.Node) (bool, error) {
		size, err := r.databaseSize(life)
		if err != nil {
			return false, err
		}
		for _, p := range config.StaticPods {
			saved, err := r.saved(life).settingsOf(p)
			if errors.Is(err, fs.ErrNotExist) {
				continue
			}
			if err != nil {
				return false, err
			}
			if p == config.EtcdPod {
				stored, _ := p.Configured(configuration) // Merge reports the error
				if values := slices.Concat(config.FlagValues(stored.ExtraArgs, config.BackendQuotaFlag), saved.Args[config.BackendQuotaFlag]); fills(size, config.BackendQuota(values)) {
					saved.Args[config.BackendQuotaFlag] = []string{strconv.FormatInt(quotaFor(size), 10)}
				}
			}
			if _, err := p.Merge(configuration, config.Settings{}, saved); err != nil {
				return false, err
			}
		}
		return true, nil
	}
}

// generatedFiles are those in /etc/kubernetes/pki that kubeadm or muster write on each server.
var generatedFiles = regexp.MustCompile(`^((ca|sa|apiserver(-etcd-client|-kubelet-client)?|front-proxy-(ca|client)|etcd/(ca|server|peer|healthcheck-client))\.(crt|key|pub)|encryption\.yaml)$`)

// copyOperatorFiles brings back what was added to /etc/kubernetes/pki by hand: flags may name it.
func (r Restorer) copyOperatorFiles(life election.Life) error {
	k, saved := r.Kubeadm, os.DirFS(r.saved(life).path(layout.KubernetesPKI))
	return fs.WalkDir(saved, ".", func(name string, d fs.DirEntry, err error) error {
		to := filepath.Join(layout.KubernetesPKI, name)
		if err != nil || d.IsDir() || generatedFiles.MatchString(name) || exists(k.path(to)) {
			return err
		}
		data, err := fs.ReadFile(saved, name)
		if err = errors.Join(err, os.MkdirAll(filepath.Dir(k.path(to)), 0o755)); err != nil {
			return err
		}
		return k.put(to, data, 0o600)
	})
}

// inputFlags name a file that a component reads when it starts.
var inputFlags = regexp.MustCompile(`(file|config)$`)

// missingFiles are those outside the snapshot that its manifests need and a new server lacks.
func (r Restorer) missingFiles(life election.Life) (missing []string, err error) {
	saved := r.saved(life)
	for _, p := range config.StaticPods {
		s, err := saved.settingsOf(p)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return nil, err
		}
		for v := range maps.Values(s.Volumes) {
			if v.PathType != "" && !strings.HasSuffix(v.PathType, "OrCreate") {
				missing = append(missing, v.HostPath)
			}
			for name, values := range s.Args {
				if rest, below := strings.CutPrefix(values[0]+"/", filepath.Clean(v.MountPath)+"/"); below && inputFlags.MatchString(name) {
					missing = append(missing, filepath.Join(v.HostPath, rest))
				}
			}
		}
	}
	slices.Sort(missing)
	return slices.DeleteFunc(slices.Compact(missing), func(path string) bool {
		// The agent's sandbox hides some directories; what it cannot see there may still exist.
		return exists(r.Kubeadm.path(path)) || hiddenFromAgent.MatchString(path) || writtenByKubeadm.MatchString(path) ||
			strings.HasPrefix(path, layout.KubernetesPKI+"/") && exists(saved.path(path))
	}), nil
}

var (
	hiddenFromAgent  = regexp.MustCompile(`^/(home|root|tmp|var/tmp|dev|run/user)(/|$)`)
	writtenByKubeadm = regexp.MustCompile(`^/etc/kubernetes(/(admin|controller-manager|scheduler)\.conf)?/?$`)
)

func (r Restorer) databaseSize(life election.Life) (int64, error) {
	info, err := os.Stat(r.Kubeadm.path(databaseOf(life)))
	if err != nil {
		return 0, fmt.Errorf("reading the etcd database size: %w", err)
	}
	return info.Size(), nil
}
