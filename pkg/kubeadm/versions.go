package kubeadm

import (
	"context"
	"errors"
	"net/netip"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/mustermetal/muster/pkg/kubeadm/internal/config"
	"github.com/mustermetal/muster/pkg/kubeapi"
	"github.com/mustermetal/muster/pkg/layout"
	"github.com/mustermetal/muster/pkg/plan"
)

// requestedDeprecated is the metric by which an API server says which deprecated versions of
// APIs it was asked for since it started.
const requestedDeprecated = "apiserver_requested_deprecated_apis{"

var metricLabel = regexp.MustCompile(`([a-z_]+)="([^"]*)"`)

// DeprecatedAPIs asks the API server of a control plane; each counts its own requests.
func (k *Kubeadm) DeprecatedAPIs(ctx context.Context, server netip.Addr) ([]plan.DeprecatedAPI, error) {
	api, err := k.open(layout.AdminConf, k.server(plan.Node{Private: server}))
	if err != nil {
		return nil, err
	}
	var asked []plan.DeprecatedAPI
	err = api.Lines(ctx, kubeapi.At("/metrics"), func(line string) (more bool) {
		if labels, is := strings.CutPrefix(line, requestedDeprecated); is && !strings.HasSuffix(line, " 0") {
			asked = append(asked, deprecatedAPI(labels))
		}
		return true
	})
	return asked, err
}

func deprecatedAPI(labels string) plan.DeprecatedAPI {
	of := map[string]string{}
	for _, l := range metricLabel.FindAllStringSubmatch(labels, -1) {
		of[l[1]] = l[2]
	}
	return plan.DeprecatedAPI{Group: of["group"], Version: of["version"], Resource: of["resource"], Removed: of["removed_release"]}
}

// imageIn is the image of a static pod.
func (k *Kubeadm) imageIn(path string) (string, error) {
	manifest, err := os.ReadFile(k.path(path))
	if err != nil {
		return "", err
	}
	return config.Image(path, manifest)
}

// apiServerVersion is that in its manifest, "" without one.
func (k *Kubeadm) apiServerVersion() string {
	image, _ := k.imageIn(layout.APIServer)
	version, _ := tagOf(image, "kube-apiserver")
	return version
}

// Versions are those that are installed. The kubelet is asked only when its file has changed.
func (u *Upgrades) Versions(ctx context.Context) (kubelet, apiServer string, err error) {
	u.asked.Lock()
	defer u.asked.Unlock()
	file, err := os.Stat(u.path(u.Prefix.Bin() + "/kubelet"))
	if err != nil {
		return "", "", err
	}
	if a := &u.asked; a.version == "" || !os.SameFile(file, a.file) || !file.ModTime().Equal(a.file.ModTime()) {
		a.file = file
		a.version, err = u.running(ctx)
	}
	return u.asked.version, u.apiServerVersion(), err
}

// Edits names what the manifests have that kubeadm would not write again.
func (u *Upgrades) Edits(ctx context.Context) ([]string, error) {
	diff, err := u.Run(ctx, u.Prefix.Bin()+"/kubeadm", "upgrade", "diff", u.apiServerVersion(), "--context-lines=0", "--kubeconfig="+layout.AdminConf)
	manifest, noManifest := os.ReadFile(u.path(etcdManifest))
	data, _, noConfiguration := u.ConfigMap(ctx, configurationMap)
	return append(etcdEdits(string(manifest), data[config.ClusterKind]), editsIn(string(diff))...), errors.Join(err, noManifest, noConfiguration)
}

var (
	manifestFlag = regexp.MustCompile(`(?m)^ *- ["']?--([\w-]+)`)
	// etcdFlags are those that kubeadm gives it.
	etcdFlags = regexp.MustCompile(`^(name|data-dir|feature-gates|snapshot-count|.*-(urls|file|cert-auth)|(experimental-)?(initial-.*|watch-progress-notify-interval))$`)
)

// etcdEdits names further flags, and another directory: kubeadm's diff leaves etcd out.
func etcdEdits(manifest, configuration string) (edits []string) {
	for _, flag := range manifestFlag.FindAllStringSubmatch(manifest, -1) {
		if !etcdFlags.MatchString(flag[1]) && !strings.Contains(configuration, "name: "+flag[1]+"\n") {
			edits = append(edits, "etcd.yaml --"+flag[1])
		}
	}
	if !strings.Contains(manifest, etcdVolume) {
		edits = append(edits, "etcd.yaml hostPath")
	}
	return edits
}

// editsIn names the arguments and keys that a diff removes, without their values, which may be
// secret. Lines that only move are none; nor are the time-outs, which kubeadm's diff lacks.
func editsIn(diff string) (edits []string) {
	for _, file := range strings.Split("\n"+diff, "\n--- ")[1:] {
		path, lines, _ := strings.Cut(file, "\n")
		by := map[byte][]string{}
		for line := range strings.Lines(lines) {
			by[line[0]] = append(by[line[0]], strings.TrimPrefix(strings.TrimSpace(line[1:]), "- "))
		}
		for _, line := range by['-'] {
			if name := editName.FindStringSubmatch(line); name != nil && name[1] != "failureThreshold" && !slices.Contains(by['+'], line) {
				edits = append(edits, filepath.Base(strings.TrimSpace(path))+" "+name[1]+name[2])
			}
		}
	}
	slices.Sort(edits)
	return slices.Compact(edits)
}

var editName = regexp.MustCompile(`^(?:([\w./-]+):(?: |$)|["']?(--[\w-]+))`)
