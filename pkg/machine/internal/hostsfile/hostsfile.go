// Package hostsfile writes the entries for the cluster-local endpoint to /etc/hosts. It runs in
// muster-hosts.service and in bootstrap reset, because the agent's sandbox cannot write the file.
package hostsfile

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"github.com/mustermetal/muster/pkg/durable"
	"github.com/mustermetal/muster/pkg/input"
	"github.com/mustermetal/muster/pkg/internal/localendpoint"
	"github.com/mustermetal/muster/pkg/layout"
)

// Sync makes /etc/hosts below root match the stored plan, and removes the entries if there is none.
func Sync(root string) error {
	data, err := input.ReadState(filepath.Join(root, layout.HostsPlan))
	if errors.Is(err, fs.ErrNotExist) {
		if !HasEntries(root) { // an unreadable file must not fail the reset of a server that never had any
			return nil
		}
		return edit(filepath.Join(root, layout.Hosts), localendpoint.WithoutEntries)
	}
	var p localendpoint.Plan
	if err == nil {
		p, err = localendpoint.ParsePlan(data)
	}
	if err != nil {
		return fmt.Errorf("reading %s: %w; %s is unchanged, and the agent rewrites the plan when it starts", layout.HostsPlan, err, layout.Hosts)
	}
	if err := edit(filepath.Join(root, layout.Hosts), p.Hosts); err != nil {
		return err
	}
	refreshPods(root, p)
	return nil
}

// HasEntries reports whether /etc/hosts below root has entries that muster added.
func HasEntries(root string) bool {
	hosts, err := read(filepath.Join(root, layout.Hosts))
	return err == nil && localendpoint.WithoutEntries(hosts) != hosts
}

// Matches reports whether /etc/hosts below root has the plan's entries.
func Matches(root string, p localendpoint.Plan) bool {
	hosts, err := read(filepath.Join(root, layout.Hosts))
	return err == nil && p.InHosts(hosts)
}

// read treats a missing file as empty.
func read(path string) (string, error) {
	data, err := input.ReadFile(path, localendpoint.MaxHostsSize)
	if errors.Is(err, fs.ErrNotExist) {
		return "", nil
	}
	return string(data), err
}

func edit(path string, change func(string) string) error {
	old, err := read(path)
	if err != nil {
		return err
	}
	text := change(old)
	if text == old {
		return nil
	}
	target, err := filepath.EvalSymlinks(path)
	if err != nil {
		target = path
	}
	err = replace(target, text)
	if errors.Is(err, unix.EBUSY) || errors.Is(err, unix.EROFS) { // a bind mount, or a read-only directory
		err = overwrite(target, text)
	}
	if errors.Is(err, unix.EROFS) && target != path { // a link into a read-only /usr, as on Flatcar
		err = replace(path, text)
	}
	if err != nil {
		return fmt.Errorf("%w; the cluster's endpoint is resolved through %s, so the file must be writable", err, layout.Hosts)
	}
	return nil
}

// replace writes a file atomically, and keeps its mode and its SELinux label.
func replace(path, text string) error {
	mode := fs.FileMode(0o644)
	if info, err := os.Stat(path); err == nil {
		mode = info.Mode().Perm()
	}
	const selinux = "security.selinux"
	label := make([]byte, 256)
	n, unlabelled := unix.Getxattr(path, selinux, label)
	if err := durable.WriteFile(path, []byte(text), mode); err != nil {
		return err
	}
	if unlabelled == nil {
		_ = unix.Setxattr(path, selinux, label[:n], 0) // the directory's default label is readable too
	}
	return nil
}

// overwrite changes a file without replacing its inode. It truncates last, so that readers never see
// an empty file, and a power loss can only damage what follows the start of muster's entries.
func overwrite(path, text string) error {
	f, err := os.OpenFile(path, os.O_WRONLY|unix.O_NOFOLLOW, 0)
	if err != nil {
		return err
	}
	defer f.Close()
	if _, err := f.WriteString(text); err != nil {
		return err
	}
	return errors.Join(f.Truncate(int64(len(text))), f.Sync())
}

// refreshPods updates the copies of /etc/hosts that the kubelet mounts into pods on the host network.
// The kubelet only does so when a container starts, so kube-proxy would otherwise know only the control
// planes of that time. Errors are ignored: pods come and go, and can write to their copies.
func refreshPods(root string, p localendpoint.Plan) {
	copies, _ := filepath.Glob(filepath.Join(root, layout.KubeletData, "pods/*/etc-hosts"))
	for _, path := range copies {
		if old, err := read(path); err == nil && localendpoint.WithoutEntries(old) != old && !p.InHosts(old) {
			_ = overwrite(path, p.Hosts(old))
		}
	}
}
