package kubeadm

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"

	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/kubeadm/internal/config"
	"github.com/mustermetal/muster/pkg/layout"
)

// layOptions puts the files on a control plane. Those that another one gave count: all API
// servers go by the same.
func (k *Kubeadm) layOptions() error {
	if err := k.checkVolumes(); err != nil {
		return err
	}
	files, err := config.APIServerFiles(k.Cluster.Spec.Kubernetes)
	if err != nil {
		return err
	}
	given, err := k.optionsIn(layout.PKI)
	if err != nil {
		return err
	}
	for name, text := range given {
		files[name] = []byte(text)
	}
	for _, name := range slices.Sorted(maps.Keys(files)) {
		if err := k.put(config.APIServerFilePath(name), files[name], 0o600); err != nil {
			return err
		}
	}
	return nil
}

// Revise gives an API server that has an OIDC provider or an audit policy those of the
// cluster file. It reads the first again within a minute, and the second when it starts.
func (k *Kubeadm) Revise() error {
	files, err := config.APIServerFiles(k.Cluster.Spec.Kubernetes)
	if err != nil {
		return err
	}
	has, err := k.optionsIn(layout.KubernetesPKI)
	if err != nil {
		return err
	}
	for _, name := range config.APIServerFileNames {
		if name != config.AuthenticationFile && k.Cluster.ConfigurationRevision != 0 {
			continue // the Reconfigurer restarts the API server with it, and can roll it back
		}
		now, there := has[name]
		if next := files[name]; !there || next == nil || string(next) == now {
			continue
		}
		if err := k.put(config.APIServerFilePath(name), files[name], 0o600); err != nil {
			return err
		}
	}
	return nil
}

// optionsIn reads the files in a directory: that of the API server, or muster's own, where
// they wait while kubeadm reset may empty the other.
func (k *Kubeadm) optionsIn(dir string) (map[string]string, error) {
	files := map[string]string{}
	for _, name := range config.APIServerFileNames {
		data, err := os.ReadFile(filepath.Join(k.path(dir), name))
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err != nil {
			return nil, fmt.Errorf("reading an API server configuration file: %w", err)
		}
		files[name] = string(data)
	}
	return files, nil
}

// keepOptions keeps what another control plane gave.
func (k *Kubeadm) keepOptions(files map[string]string) error {
	for _, name := range config.APIServerFileNames {
		at := layout.PKI + "/" + name
		if text, given := files[name]; given {
			if err := k.put(at, []byte(text), 0o600); err != nil {
				return err
			}
		} else if err := os.Remove(k.path(at)); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("removing an API server configuration file from a previous cluster: %w", err)
		}
	}
	return nil
}

// checkVolumes finds what a component would wait for without a word: kubeadm gives up
// after minutes, and does not say why.
func (k *Kubeadm) checkVolumes() error {
	o := k.Cluster.Spec.Kubernetes
	for _, c := range []struct {
		key string
		cluster.Component
	}{{"apiServer", o.APIServer}, {"controllerManager", o.ControllerManager}, {"scheduler", o.Scheduler}} {
		for _, v := range c.ExtraVolumes {
			if v.PathType != "File" && v.PathType != "Directory" && v.PathType != "Socket" || hiddenFromAgent.MatchString(v.HostPath) {
				continue
			}
			if _, err := os.Stat(k.path(v.HostPath)); errors.Is(err, fs.ErrNotExist) {
				return fmt.Errorf("%s not found, but spec.kubernetes.%s.extraVolumes requires it (pathType %s); create it on this server, and add it to the server image", v.HostPath, c.key, v.PathType)
			}
		}
	}
	return nil
}
