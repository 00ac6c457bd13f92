package images

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"

	"github.com/mustermetal/muster/images/oci"
	"github.com/mustermetal/muster/pkg/cluster"
)

// Versions to which tests upgrade Kubernetes.
const (
	// NextPatch has the sources of KubernetesVersion and another stamp, so it is only linked.
	NextPatch = "v1.36.4"
	// NextMinor is compiled from its own sources, and so is its etcd. Its CoreDNS is the
	// former one under the new tag.
	NextMinor = "v1.37.1"
)

// Next are the files of another version of Kubernetes, as a mirror has them.
type Next struct {
	Version  string
	Programs map[string]string // kubeadm, kubelet and kubectl -> file
	Images   []string          // archives of the images that are new with it
}

// nextComponents are what is compiled for a version, and tags maps the tags of today's
// images to its own.
func nextComponents(version string) (list []component, tags map[string]string) {
	kubernetes := componentList[0]
	kubernetes.version, kubernetes.stamps = version, kubernetesStamps(version)
	if version == NextPatch {
		return []component{kubernetes}, map[string]string{KubernetesVersion: version}
	}
	etcd := componentList[slices.IndexFunc(componentList, func(c component) bool { return c.name == "etcd" })]
	kubernetes.dir, etcd.dir, etcd.version = "kubernetes-next", "etcd-next", "v3.7.0"
	return []component{kubernetes, etcd}, map[string]string{KubernetesVersion: version, etcdTag: "3.7.0-0", corednsVersion: "v1.14.6"}
}

// EnsureNext builds NextPatch or NextMinor, unless it is in the cache.
func EnsureNext(ctx context.Context, o Options, version string) (Next, error) {
	b, err := newBuilder(o)
	if err != nil {
		return Next{}, err
	}
	debian, today, err := b.debianAndComponents(ctx)
	if err != nil {
		return Next{}, err
	}
	list, tags := nextComponents(version)
	dir, err := b.extra(ctx, "kubernetes_"+version, list, fmt.Sprint(filepath.Base(debian), tags), func(bin string) ([]oci.Image, error) {
		if err := os.Link(filepath.Join(today, "bin/coredns"), filepath.Join(bin, "coredns")); err != nil {
			return nil, err
		}
		all, err := b.controlPlaneImages(bin, filepath.Join(debian, "root"))
		var changed []oci.Image
		for _, image := range all {
			if name, tag, _ := strings.Cut(image.Name, ":"); tags[tag] != "" {
				image.Name = name + ":" + tags[tag]
				changed = append(changed, image)
			}
		}
		return changed, err
	})
	if err != nil {
		return Next{}, err
	}
	next := Next{Version: version, Programs: map[string]string{}}
	for _, name := range cluster.KubernetesPrograms {
		next.Programs[name] = filepath.Join(dir, "bin", name)
	}
	next.Images, err = filepath.Glob(filepath.Join(dir, "*.tar"))
	return next, err
}

// extra makes NAME-KEY/bin and NAME-KEY/*.tar of components that only some tests need, and
// that are not in the servers' image. more is what else the images depend on.
func (b *builder) extra(ctx context.Context, name string, list []component, more string, images func(bin string) ([]oci.Image, error)) (string, error) {
	var files []string
	for _, c := range list {
		files = append(files, c.files()...)
	}
	sources, err := treeKey(b.source, files...)
	if err != nil {
		return "", err
	}
	return b.cache.product(ctx, name, key("1", runtime.Version(), b.arch, more, fmt.Sprint(compilerFlags, list), sources), func(ctx context.Context, dir string) error {
		bin := filepath.Join(dir, "bin")
		for _, c := range list {
			if err := b.compile(ctx, []component{c}, bin); err != nil {
				return err
			}
		}
		all, err := images(bin)
		if err != nil {
			return err
		}
		for _, image := range all {
			if err := writeArchive(dir, image); err != nil {
				return err
			}
		}
		return nil
	})
}
