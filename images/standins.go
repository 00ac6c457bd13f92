package images

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"github.com/mustermetal/muster/images/oci"
)

// standInPackages have the programs that the suite runs inside its pods. GNU wget is among them
// because `wget -T` crashes in Debian's BusyBox.
var standInPackages = []string{
	"base-files", "bash", "bash-static", "bind9-dnsutils", "busybox-static", "coreutils", "curl", "grep", "hostname",
	"iproute2", "libc-bin", "netbase", "netcat-openbsd", "nginx", "sed", "util-linux", "wget",
}

// standIn replaces an image of test/images in Kubernetes' source.
type standIn struct {
	name            string
	layers          []string // keys of standInLayers, or "debian"
	entrypoint, cmd []string
}

var (
	agnhostLayers = []string{"debian", "tools", "agnhost"}
	nginxCommand  = []string{"nginx", "-g", "daemon off;"}

	// standInList has the tags that `e2e.test --list-images` prints. The servers already have pause and etcd.
	standInList = []standIn{
		{"agnhost:2.63.0", agnhostLayers, []string{"/agnhost"}, []string{"pause"}},
		{"agnhost:2.55", agnhostLayers, []string{"/agnhost"}, []string{"pause"}},
		{"kitten:1.8", append(slices.Clip(agnhostLayers), "kitten"), []string{"/agnhost"}, []string{"test-webserver"}},
		{"nautilus:1.8", append(slices.Clip(agnhostLayers), "nautilus"), []string{"/agnhost"}, []string{"test-webserver"}},
		{"busybox:1.37.0-1", []string{"busybox"}, nil, []string{"sh"}},
		{"glibc-dns-testing:2.0.0", []string{"debian", "tools"}, nil, []string{"bash"}},
		{"nginx:1.15-4", []string{"debian", "tools", "nginx"}, nil, nginxCommand},
		{"nginx:1.27-0", []string{"debian", "tools", "nginx"}, nil, nginxCommand},
		{"nonewprivs:1.4", []string{"busybox", "nonewprivs"}, nil, []string{"nnp"}},
		{"sample-apiserver:1.29.2", []string{"busybox", "sample-apiserver"}, []string{"/sample-apiserver"}, nil},
	}
)

const (
	standInUsers  = "root:x:0:0:root:/root:/bin/sh\nnobody:x:65534:65534:nobody:/:/bin/false\n"
	standInGroups = "root:x:0:\nnogroup:x:65534:\n"
	// The image volume test reads this file from a lower layer, and looks for the name of the real image's base.
	standInRelease = "ID=debian\nNAME=\"Debian GNU/Linux\"\nPRETTY_NAME=\"Debian stand-in for an image based on Alpine Linux\"\n"
	standInNginx   = "user nobody nogroup;\nerror_log stderr;\nevents {}\nhttp {\n\taccess_log /dev/stdout;\n\tserver { listen 80; root /usr/share/nginx/html; }\n}\n"
)

// standInLayers describes the layers other than Debian's. bin has the compiled programs,
// debian the unpacked packages, and source is test/images of Kubernetes.
func standInLayers(bin, debian, source string, applets []string) map[string][]oci.File {
	text := func(path, content string) oci.File { return oci.File{Path: path, Body: []byte(content), Mode: 0o644} }
	data := func(from string) oci.File {
		return oci.File{Path: filepath.Base(from), Source: filepath.Join(source, from), Mode: 0o644}
	}
	program := func(path, from string) oci.File { return oci.File{Path: path, Source: from, Mode: 0o755} }
	common := []oci.File{
		text("etc/passwd", standInUsers), text("etc/group", standInGroups), text("etc/nsswitch.conf", "hosts: files dns\n"),
		{Path: "tmp", Mode: fs.ModeDir | fs.ModeSticky | 0o777}, {Path: "root", Mode: fs.ModeDir | 0o700},
	}
	// Debian's ash drops variables with names such as data-1, and the tests for them run sh from the
	// PATH. Another test runs /bin/sh, and expects an error message in the words of ash.
	busybox := append(slices.Clone(common), program("bin/busybox", filepath.Join(debian, "bin/busybox")),
		oci.File{Path: "bin/sh", Link: "busybox"}, program("usr/local/bin/sh", filepath.Join(debian, "bin/bash-static")))
	tools := append(slices.Clone(common), oci.File{Path: "bin/sh", Link: "bash"}, text("etc/os-release", standInRelease), oci.File{Path: "bin/nc", Link: "nc.openbsd"})
	for _, applet := range applets {
		if applet == "sh" || applet == "busybox" {
			continue
		}
		link := oci.File{Path: "bin/" + applet, Link: "busybox"}
		busybox = append(busybox, link)
		inDebian := slices.ContainsFunc([]string{"bin", "sbin", "usr/bin", "usr/sbin"}, func(dir string) bool { return there(filepath.Join(debian, dir, applet)) })
		if !inDebian && applet != "nc" {
			tools = append(tools, link)
		}
	}
	return map[string][]oci.File{
		"busybox": busybox,
		"tools":   tools,
		"agnhost": {
			program("agnhost", filepath.Join(bin, "agnhost")), {Path: "agnhost-2", Link: "agnhost"}, {Path: "uploads", Mode: fs.ModeDir | 0o755},
			data("agnhost/porter/localhost.crt"), data("agnhost/porter/localhost.key"),
			text("etc/passwd", standInUsers+"user-defined-in-image:x:1000:1000::/home/user-defined-in-image:/bin/sh\n"),
			text("etc/group", standInGroups+"user-defined-in-image:x:1000:\ngroup-defined-in-image:x:50000:user-defined-in-image\n"),
		},
		"kitten":           {data("kitten/html/kitten.jpg"), data("kitten/html/data.json")},
		"nautilus":         {data("nautilus/html/nautilus.jpg"), data("nautilus/html/data.json")},
		"nginx":            {text("etc/nginx/nginx.conf", standInNginx)},
		"nonewprivs":       {{Path: "usr/local/bin/nnp", Source: filepath.Join(bin, "nnp"), Mode: fs.ModeSetuid | fs.ModeSetgid | 0o755}},
		"sample-apiserver": {program("sample-apiserver", filepath.Join(bin, "sample-apiserver"))},
	}
}

// standInTools unpacks the Debian packages into e2e_debian-KEY/root.
func (b *builder) standInTools(ctx context.Context) (string, error) {
	packages := strings.Join(standInPackages, ",")
	return b.cache.product(ctx, "e2e_debian", key("1", debianSuite, b.arch, packages), func(ctx context.Context, dir string) error {
		return step(ctx, b.cache.log, "unpacking Debian packages for the test images", func(ctx context.Context) error {
			root := filepath.Join(dir, "root")
			cmd := exec.CommandContext(ctx, "mmdebstrap", "--mode=root", "--variant=extract", "--format=directory",
				"--architectures="+b.arch, "--include="+packages, debianSuite, root)
			cmd.Env = withEnv("LC_ALL=C.UTF-8")
			if err := b.cache.runCommand("e2e-debian", cmd); err != nil {
				return err
			}
			for _, unused := range []string{"dev", "etc/apt", "usr/share/doc", "usr/share/info", "usr/share/locale", "usr/share/man", "var/cache", "var/lib/apt"} {
				if err := removeTree(filepath.Join(root, unused)); err != nil {
					return err
				}
			}
			return nil
		})
	})
}

// standIns builds e2e_images-KEY, an oci.Registry.
func (b *builder) standIns(ctx context.Context, programs, tools string) (string, error) {
	recipe, err := treeKey(b.source, "images/standins.go", "images/oci/registry.go")
	if err != nil {
		return "", err
	}
	return b.cache.product(ctx, "e2e_images", key(recipe, filepath.Base(programs), filepath.Base(tools)), func(ctx context.Context, dir string) error {
		return step(ctx, b.cache.log, "writing the test images", func(ctx context.Context) error {
			source, err := b.moduleDir(ctx, suitePrograms)
			if err != nil {
				return err
			}
			debian := filepath.Join(tools, "root")
			applets, err := exec.CommandContext(ctx, filepath.Join(debian, "bin/busybox"), "--list").Output()
			if err != nil {
				return fmt.Errorf("listing BusyBox's applets: %w", err)
			}
			files := standInLayers(filepath.Join(programs, "bin"), debian, filepath.Join(source, "test/images"), strings.Fields(string(applets)))
			return writeStandIns(oci.Registry{Dir: dir}, b.arch, debian, files)
		})
	})
}

func writeStandIns(r oci.Registry, arch, debian string, files map[string][]oci.File) error {
	base, err := r.AddLayer(debian)
	if err != nil {
		return err
	}
	layers, stage := map[string]oci.Layer{"debian": base}, filepath.Join(r.Dir, "stage")
	for name, list := range files {
		for _, f := range list {
			if err := stageFile(stage, f); err != nil {
				return fmt.Errorf("layer %s: %w", name, err)
			}
		}
		layers[name], err = r.AddLayer(stage)
		if err := errors.Join(err, os.RemoveAll(stage)); err != nil {
			return err
		}
	}
	for _, s := range standInList {
		image := oci.Layered{Name: "e2e-test-images/" + s.name, Arch: arch, Entrypoint: s.entrypoint, Cmd: s.cmd}
		for _, name := range s.layers {
			image.Layers = append(image.Layers, layers[name])
		}
		if err := r.Add(image); err != nil {
			return err
		}
	}
	return nil
}

// stageFile creates a file, link or directory below root. Modes do not depend on the umask.
func stageFile(root string, f oci.File) (err error) {
	path := filepath.Join(root, f.Path)
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return err
	}
	for dir := filepath.Dir(path); dir != root; dir = filepath.Dir(dir) {
		if err := os.Chmod(dir, 0o755); err != nil {
			return err
		}
	}
	if f.Source != "" {
		if f.Body, err = os.ReadFile(f.Source); err != nil {
			return err
		}
	}
	switch {
	case f.Link != "":
		return os.Symlink(f.Link, path)
	case f.Mode.IsDir():
		err = os.Mkdir(path, 0o700)
	default:
		err = os.WriteFile(path, f.Body, 0o600)
	}
	return errors.Join(err, os.Chmod(path, f.Mode))
}
