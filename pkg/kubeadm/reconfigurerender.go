package kubeadm

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net/netip"
	"os"
	"path/filepath"
	"strings"

	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/encryption"
	"github.com/mustermetal/muster/pkg/kubeadm/internal/config"
	"github.com/mustermetal/muster/pkg/kubeadm/internal/drift"
	"github.com/mustermetal/muster/pkg/layout"
	"github.com/mustermetal/muster/pkg/plan"
)

// documents is a server's configuration: files by path, and kubeadm's ConfigMaps by name.
type documents map[string][]byte

const (
	kubeletConfig = layout.KubeletData + "/config.yaml"
	kubeletMap    = "kubelet-config"
	kubeProxy     = "kube-proxy" // the name of its ConfigMap, DaemonSet and container
)

// configMapKeys has the key that holds the document in each of kubeadm's ConfigMaps.
var configMapKeys = map[string]string{configurationMap: config.ClusterKind, kubeletMap: "kubelet", kubeProxy: "config.conf"}

func apiServerFiles() (paths []string) {
	for _, name := range config.APIServerFileNames {
		paths = append(paths, config.APIServerFilePath(name))
	}
	return paths
}

// changed returns the settings of a document that differ in other.
func (d documents) changed(other documents, name string) []string {
	return drift.Parse(d[name]).Changed(drift.Parse(other[name]))
}

// current reads this server's configuration. Missing documents are omitted.
func (r *Reconfigurer) current(ctx context.Context) (documents, error) {
	d, paths := documents{}, []string{kubeletConfig}
	if r.controlPlane() {
		paths = append(append(paths, manifests()...), apiServerFiles()...)
		for name := range configMapKeys {
			text, _, err := r.readShared(ctx, name)
			if err != nil {
				return nil, err
			}
			if text != nil && (name != kubeProxy || r.Cluster.Spec.Kubernetes.KubeProxyMode() != "") {
				d[name] = text
			}
		}
	}
	for _, path := range paths {
		data, err := os.ReadFile(r.path(path))
		if err == nil {
			d[path] = data
		} else if !errors.Is(err, fs.ErrNotExist) {
			return nil, err
		}
	}
	return d, nil
}

// invalidConfiguration is an error that only another cluster file can fix.
type invalidConfiguration struct{ error }

// render returns what kubeadm would write for the given settings, and changes nothing. version selects a
// downloaded kubeadm, or the installed one if it is empty.
func (r *Reconfigurer) render(ctx context.Context, n plan.Node, settings cluster.Kubernetes, current documents, version string) (documents, error) {
	dir, err := os.MkdirTemp("", "muster-render-") // private to the agent, and removed when it stops
	if err != nil {
		return nil, err
	}
	defer func() { _ = os.RemoveAll(dir) }()
	run := renderer{r: r, dir: dir, kubeadm: filepath.Join(layout.Versions, version, "kubeadm")}
	if version == "" {
		kubelet, _, err := r.Versions(ctx)
		if err != nil {
			return nil, err
		}
		run.kubeadm, version = r.Prefix.Bin()+"/kubeadm", kubelet
	}
	server := Kubeadm{Cluster: r.Cluster, Root: r.Root}
	k := &server.Cluster.Spec.Kubernetes
	provider, _ := config.FlagValue(current[layout.APIServer], encryption.ConfigFlag) // a worker has no manifest
	*k = k.WithComponents(settings)
	k.Version, k.SkipPhases, k.EncryptSecrets = version, nil, provider == layout.Encryption
	n.Endpoint = cmp.Or(n.Endpoint, netip.AddrPortFrom(n.Private, plan.APIServerPort).String())
	if run.config, err = config.Init(InitInput{Cluster: server.Cluster, Node: n, Token: "unused.0000000000000000"}); err != nil {
		return nil, err
	}
	d := documents{}
	if r.controlPlane() {
		err = run.shared(ctx, *k, current, d)
	} else { // kubeadm init would take a CA certificate without its key for an incomplete external CA
		run.config, err = config.ApplyToInit(run.config, config.SetCertificatesDir(dir+"/pki"))
	}
	if err = cmp.Or(err, run.addPatches(Patches(n, server.resolver()))); err != nil {
		return nil, err
	}
	if err := run.local(ctx, current, d); err != nil {
		return nil, err
	}
	return d, nil
}

// renderer runs phases of kubeadm init that write only to dir.
type renderer struct {
	r            *Reconfigurer
	dir, kubeadm string
	config       []byte
}

func (d *renderer) phase(ctx context.Context, args ...string) ([]byte, error) {
	file, patches := d.dir+"/init.yaml", d.dir+"/patches"
	text := strings.Replace(string(d.config), "directory: "+layout.KubeadmPatches, "directory: "+patches, 1)
	if err := errors.Join(os.WriteFile(file, []byte(text), 0o600), os.MkdirAll(patches, 0o700)); err != nil {
		return nil, err
	}
	command := append([]string{"KUBEADM_INIT_DRYRUN_DIR=" + d.dir, d.kubeadm, "init", "phase"}, args...)
	out, err := d.r.Run(ctx, "/usr/bin/env", append(command, "--dry-run", "--config", file)...)
	if err == nil || ctx.Err() != nil {
		return out, err
	}
	if _, why, found := strings.Cut(err.Error(), "error: "); found {
		why, _, _ = strings.Cut(why, "\nTo see the stack trace")
		return nil, invalidConfiguration{errors.New("kubeadm rejects the configuration: " + strings.Join(strings.Fields(why), " "))}
	}
	return nil, err
}

func (d *renderer) kubelet(ctx context.Context) ([]byte, error) {
	if _, err := d.phase(ctx, "kubelet-start"); err != nil {
		return nil, err
	}
	data, err := os.ReadFile(d.dir + "/config.yaml")
	return bytes.ReplaceAll(data, []byte(d.dir+"/pki"), []byte(layout.KubernetesPKI)), err
}

// shared renders what all control planes have in common. The manifests are then rendered from the same
// ClusterConfiguration that kubeadm will read from the cluster.
func (d *renderer) shared(ctx context.Context, k cluster.Kubernetes, current, out documents) (err error) {
	if out[configurationMap], err = config.Apply(current[configurationMap], config.Reconfigure(k)); err != nil {
		return fmt.Errorf("ConfigMap kube-system/%s: %w", configurationMap, err)
	}
	if d.config, err = config.ApplyToInit(d.config, config.Chain(config.Replace(out[configurationMap]), config.SetVersion(k.Version))); err != nil {
		return err
	}
	files, err := config.APIServerFiles(k)
	if err != nil {
		return err
	}
	for name, data := range files {
		out[config.APIServerFilePath(name)] = data
	}
	kubelet, err := d.kubelet(ctx)
	if err != nil {
		return err
	}
	out[kubeletMap], err = config.Apply(kubelet, config.KeepNodeSettings(k, current[kubeletMap]))
	return err
}

// addPatches copies the operator's patches, and adds muster's.
func (d *renderer) addPatches(own map[string][]byte) error {
	paths, err := filepath.Glob(d.r.path(layout.KubeadmPatches + "/*"))
	if err = errors.Join(err, os.MkdirAll(d.dir+"/patches", 0o700)); err != nil {
		return err
	}
	for _, path := range paths {
		if info, err := os.Stat(path); err != nil || info.IsDir() || own[filepath.Base(path)] != nil {
			continue
		}
		if own[filepath.Base(path)], err = os.ReadFile(path); err != nil {
			return err
		}
	}
	for name, data := range own {
		err = errors.Join(err, os.WriteFile(filepath.Join(d.dir, "patches", name), data, 0o600))
	}
	return err
}

// local renders the configuration of the components that run on this server.
func (d *renderer) local(ctx context.Context, current, out documents) (err error) {
	if out[kubeletConfig], err = d.kubelet(ctx); err != nil {
		return err
	}
	if current[kubeProxy] != nil {
		objects, err := d.phase(ctx, "addon", kubeProxy, "--print-manifest")
		if err != nil {
			return err
		}
		if out[kubeProxy], err = config.ConfigMapValue(objects, configMapKeys[kubeProxy]); err != nil {
			return fmt.Errorf("reading kubeadm's kube-proxy manifest: %w", err)
		}
	}
	if !d.r.controlPlane() {
		return nil
	}
	for _, phase := range [][]string{{"control-plane", "all"}, {"etcd", "local"}} {
		if _, err := d.phase(ctx, phase...); err != nil {
			return err
		}
	}
	for _, path := range manifests() {
		if current[path] == nil { // skipPhases
			continue
		}
		manifest, err := os.ReadFile(filepath.Join(d.dir, filepath.Base(path)))
		if err != nil {
			return err
		}
		if out[path], err = config.KeepIdentity(manifest, current[path]); err != nil {
			return fmt.Errorf("%s: %w", path, err)
		}
	}
	return nil
}
