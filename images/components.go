package images

import (
	"context"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"

	"github.com/mustermetal/muster/pkg/cluster"
)

// Versions of what the image holds. They are those that `kubeadm config images
// list` of this Kubernetes names, so that nothing is pulled; the go.mod
// of each component pins the source (a test compares).
const (
	KubernetesVersion = "v1.36.3"
	etcdVersion       = "v3.6.8"
	corednsVersion    = "v1.14.2"
	etcdTag           = "3.6.8-0"
	pauseTag          = "3.10.2"
)

// defaults are the versions that userdata lock pins, so the tests run what users get.
var defaults = cluster.DefaultVersions()

// component is a project whose programs are built from its source.
type component struct {
	name, module, version string
	dir                   string // of the Go module that pins it, below images/components
	tags                  []string
	stamps                []string          // -X values: without them Kubernetes says v0.0.0
	programs              map[string]string // file name, below bin/ -> package
}

// sharedModule pins most components, so that the packages they share are compiled once.
const sharedModule = "kubernetes"

var componentList = []component{
	{
		name: "kubernetes", module: "k8s.io/kubernetes", version: KubernetesVersion, dir: sharedModule,
		stamps: kubernetesStamps(KubernetesVersion),
		programs: map[string]string{
			"kubeadm": "k8s.io/kubernetes/cmd/kubeadm", "kubelet": "k8s.io/kubernetes/cmd/kubelet",
			"kubectl": "k8s.io/kubernetes/cmd/kubectl", "kube-apiserver": "k8s.io/kubernetes/cmd/kube-apiserver",
			"kube-controller-manager": "k8s.io/kubernetes/cmd/kube-controller-manager",
			"kube-scheduler":          "k8s.io/kubernetes/cmd/kube-scheduler", "kube-proxy": "k8s.io/kubernetes/cmd/kube-proxy",
		},
	},
	{
		name: "containerd", module: "github.com/containerd/containerd/v2", version: defaults.Containerd, dir: sharedModule,
		tags:   []string{"no_btrfs", "no_devmapper", "no_zfs"}, // snapshotters that need C libraries or unusual disks
		stamps: []string{"github.com/containerd/containerd/v2/version.Version=" + defaults.Containerd},
		programs: map[string]string{
			"containerd": "github.com/containerd/containerd/v2/cmd/containerd", "ctr": "github.com/containerd/containerd/v2/cmd/ctr",
			"containerd-shim-runc-v2": "github.com/containerd/containerd/v2/cmd/containerd-shim-runc-v2",
		},
	},
	{
		name: "etcd", module: "go.etcd.io/etcd/server/v3", version: etcdVersion, dir: sharedModule,
		programs: map[string]string{"etcd": "go.etcd.io/etcd/server/v3", "etcdctl": "go.etcd.io/etcd/etcdctl/v3", "etcdutl": "go.etcd.io/etcd/etcdutl/v3"},
	},
	{
		name: "cni", module: "github.com/containernetworking/plugins", version: defaults.CNIPlugins, dir: sharedModule,
		programs: map[string]string{
			"cni/bridge":     "github.com/containernetworking/plugins/plugins/main/bridge",
			"cni/loopback":   "github.com/containernetworking/plugins/plugins/main/loopback",
			"cni/ptp":        "github.com/containernetworking/plugins/plugins/main/ptp",
			"cni/host-local": "github.com/containernetworking/plugins/plugins/ipam/host-local",
			"cni/portmap":    "github.com/containernetworking/plugins/plugins/meta/portmap",
		},
	},
	{
		name: "crictl", module: "sigs.k8s.io/cri-tools", version: defaults.Crictl, dir: sharedModule,
		stamps:   []string{"sigs.k8s.io/cri-tools/pkg/version.Version=" + defaults.Crictl},
		programs: map[string]string{"crictl": "sigs.k8s.io/cri-tools/cmd/crictl"},
	},
	{
		name: "coredns", module: "github.com/coredns/coredns", version: corednsVersion, dir: sharedModule,
		programs: map[string]string{"coredns": "github.com/mustermetal/muster/images/components/kubernetes/coredns"},
	},
	flannelDaemon,
	flannelPlugin,
}

func kubernetesStamps(version string) (stamps []string) {
	minor := strings.Split(strings.TrimPrefix(version, "v"), ".")
	for _, pkg := range []string{"k8s.io/component-base/version", "k8s.io/client-go/pkg/version"} {
		stamps = append(stamps, pkg+".gitVersion="+version, pkg+".gitMajor="+minor[0], pkg+".gitMinor="+minor[1],
			// A constant date: the same source gives the same bytes.
			pkg+".gitTreeState=clean", pkg+".buildDate=2026-01-01T00:00:00Z")
	}
	return stamps
}

// pausePackage is this module's own pause program, the parent of every pod.
const pausePackage = "images/components/pause"

func (c component) path() string { return filepath.Join("images/components", c.dir) }

func (c component) files() []string {
	return []string{filepath.Join(c.path(), "go.mod"), filepath.Join(c.path(), "go.sum")}
}

// components builds every program of the servers into components-KEY/bin.
func (b *builder) components(ctx context.Context) (string, error) {
	files := []string{"images/components/kubernetes/coredns/main.go", pausePackage + "/main.go"}
	modules := map[string][]component{}
	for _, c := range componentList {
		files, modules[c.dir] = append(files, c.files()...), append(modules[c.dir], c)
	}
	sources, err := treeKey(b.source, files...)
	if err != nil {
		return "", err
	}
	k := key("2", runtime.Version(), b.arch, fmt.Sprint(compilerFlags, componentList, flannelWithout), sources)
	return b.cache.product(ctx, "components", k, func(ctx context.Context, dir string) error {
		bin, source := filepath.Join(dir, "bin"), filepath.Join(dir, "source")
		modfile, err := b.flannelSource(ctx, source)
		if err != nil {
			return fmt.Errorf("copying flannel's source: %w", err)
		}
		if err := b.compile(ctx, modules[sharedModule], bin, "-modfile", modfile); err != nil {
			return err
		}
		delete(modules, sharedModule)
		for _, name := range slices.Sorted(maps.Keys(modules)) {
			if err := b.compile(ctx, modules[name], bin); err != nil {
				return err
			}
		}
		cmd := b.goCommand(ctx, b.source, "build", "-ldflags", "-s -w", "-o", filepath.Join(bin, "pause"), "./"+pausePackage)
		if err := b.cache.runCommand("compile-pause", cmd); err != nil {
			return err
		}
		return os.RemoveAll(source)
	})
}
