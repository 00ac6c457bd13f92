package bake

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"slices"
	"strings"
)

// Finding is one trace of a server in a root, or one difference from a lock file.
type Finding struct {
	Path      string // as the server sees it
	Says      string // what it is, and what goes wrong with two of it
	Remedy    string
	Removable bool // Clean removes it; a server makes it anew at its next boot
}

// String is the finding as a sentence with its remedy.
func (f Finding) String() string { return fmt.Sprintf("%s: %s; %s", f.Path, f.Says, f.Remedy) }

// trace is one kind of identity: where it lies and when it counts.
type trace struct {
	globs     []string
	counts    func(content string) bool // nil: being there counts; else files only
	says      string
	removable bool
	emptied   bool // clean empties the file and keeps it
}

// Membership is not removable: it may be the last copy of a vote or of a
// cluster's data, and whoever bakes from such a disk took the wrong one.
const (
	remedyMember = "use an image of a server that never joined a cluster, or remove the path if the original server no longer exists"
	remedyClean  = "use --clean to remove it; each server creates its own at first boot"
)

var traces = []trace{
	{globs: []string{"etc/machine-id"}, emptied: true, removable: true,
		// Empty, and not "uninitialized" as some builders leave it, is what clean
		// makes: with the latter systemd-firstboot may stop the boot with a question.
		counts: func(s string) bool { s = strings.TrimSpace(s); return s != "" && s != "uninitialized" },
		says:   "a machine ID: journals, DHCP leases and systemd use it to identify the server"},
	{globs: []string{"var/lib/dbus/machine-id"}, removable: true, counts: notEmpty,
		says: "a copy of the machine ID that D-Bus would keep using"},
	{globs: []string{"etc/ssh/ssh_host_*_key", "etc/ssh/ssh_host_*_key.pub"}, removable: true,
		says: "an SSH host key: anyone with the image can impersonate every server booted from it"},
	{globs: []string{"etc/hostname"}, removable: true, counts: namesServer,
		says: "a hostname: nodes with the same name overwrite each other"},
	{globs: []string{"var/lib/systemd/random-seed", "var/lib/urandom/random-seed", "var/lib/systemd/credential.secret"}, removable: true, counts: notEmpty,
		says: "a random seed or systemd secret: all servers would share it"},
	{globs: []string{"var/lib/dhcp/*.leases", "var/lib/dhclient/*.lease*", "var/lib/dhcpcd/*.lease*", "var/lib/NetworkManager/*.lease", "var/lib/NetworkManager/secret_key"}, removable: true, counts: notEmpty,
		says: "a DHCP lease or DHCP client key: servers would request the same address"},
	{globs: []string{"var/lib/cloud/instance", "var/lib/cloud/instances/*", "var/lib/cloud/data/instance-id", "var/lib/cloud/data/previous-*", "var/lib/cloud/sem/*"}, removable: true,
		says: "cloud-init instance state: cloud-init would not detect the first boot and would skip the user-data"},
	{globs: []string{"etc/udev/rules.d/70-persistent-net.rules"}, removable: true, counts: notEmpty,
		says: "interface names bound to one server's MAC addresses"},
	{globs: []string{"var/lib/containerd/io.containerd.grpc.v1.introspection/uuid"}, removable: true,
		says: "the ID that containerd generated when it first ran"},
	{globs: []string{"etc/iscsi/initiatorname.iscsi"}, removable: false, counts: func(s string) bool { return hasLine(s, "InitiatorName=") },
		says: "an iSCSI initiator name: servers with the same name corrupt each other's disks"},
	{globs: []string{"etc/nvme/hostid", "etc/nvme/hostnqn"}, removable: false, counts: notEmpty,
		says: "an NVMe host ID: targets treat servers with the same ID as one host"},
	{globs: []string{"var/lib/muster/elect/*", "var/lib/muster/journal", "var/lib/muster/pki/*", "var/lib/muster/directory/*", "var/lib/muster/device.json"},
		says: "muster server state: servers that share this state can vote twice and create two clusters"},
	{globs: []string{"etc/kubernetes/*.conf", "etc/kubernetes/pki/*", "etc/kubernetes/manifests/*"},
		says: "a node's Kubernetes credentials or manifests"},
	{globs: []string{"var/lib/kubelet/pki/*"},
		says: "kubelet certificates: two nodes would share one identity"},
	{globs: []string{"var/lib/etcd/member"},
		says: "etcd member data: a second copy breaks the cluster's quorum"},
}

func notEmpty(s string) bool { return strings.TrimSpace(s) != "" }

// namesServer tells a host name from what distributions write for "none".
func namesServer(s string) bool {
	return !slices.Contains([]string{"", "localhost", "localhost.localdomain", "debian", "ubuntu", "(none)"}, strings.TrimSpace(s))
}

func hasLine(s, prefix string) bool {
	for line := range strings.Lines(s) {
		if strings.HasPrefix(strings.TrimSpace(line), prefix) {
			return true
		}
	}
	return false
}

// inspect lists the identity that is left in a root file system, in a fixed order.
func inspect(root *os.Root) ([]Finding, error) {
	var findings []Finding
	err := eachTrace(root, func(t trace, name string) error {
		remedy := remedyClean
		switch {
		case t.removable:
		case strings.HasPrefix(name, "etc/iscsi") || strings.HasPrefix(name, "etc/nvme"):
			remedy = "remove it so that it is regenerated at first boot; see the distribution's documentation"
		default:
			remedy = remedyMember
		}
		findings = append(findings, Finding{Path: "/" + name, Says: t.says, Remedy: remedy, Removable: t.removable})
		return nil
	})
	return findings, err
}

// clean removes what a server makes anew, and returns what it removed.
func clean(root *os.Root) ([]string, error) {
	var removed []string
	err := eachTrace(root, func(t trace, name string) error {
		if !t.removable {
			return nil
		}
		var err error
		if t.emptied {
			err = root.WriteFile(name, nil, 0o444)
		} else {
			err = root.RemoveAll(name)
		}
		if err != nil {
			return fmt.Errorf("removing %s: %w", name, err)
		}
		removed = append(removed, "/"+name)
		return nil
	})
	return removed, err
}

// eachTrace calls found for every path that is identity.
func eachTrace(root *os.Root, found func(t trace, name string) error) error {
	for _, t := range traces {
		for _, glob := range t.globs {
			names, err := expand(root, glob)
			if err != nil {
				return fmt.Errorf("looking for %s: %w", glob, err)
			}
			for _, name := range names {
				counts, err := t.isIn(root, name)
				if err != nil {
					return fmt.Errorf("reading %s: %w", name, err)
				}
				if !counts {
					continue
				}
				if err := found(t, name); err != nil {
					return err
				}
			}
		}
	}
	return nil
}

func (t trace) isIn(root *os.Root, name string) (bool, error) {
	info, err := root.Lstat(name)
	if err != nil {
		return false, err
	}
	if t.counts == nil {
		return true, nil
	}
	if !info.Mode().IsRegular() {
		return false, nil // such as the link /var/lib/dbus/machine-id -> /etc/machine-id
	}
	content, err := root.ReadFile(name)
	return err == nil && t.counts(string(content)), err
}

// expand lists the paths that match glob, whose last element alone may hold a
// pattern. A missing directory has none; one that is a link out of the root is an error.
func expand(root *os.Root, glob string) ([]string, error) {
	dir, pattern := path.Split(glob)
	dir = strings.TrimSuffix(dir, "/")
	f, err := root.Open(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	defer f.Close()
	entries, err := f.ReadDir(-1)
	if err != nil {
		return nil, err
	}
	var names []string
	for _, e := range entries {
		if ok, err := path.Match(pattern, e.Name()); err != nil {
			return nil, err
		} else if ok {
			names = append(names, path.Join(dir, e.Name()))
		}
	}
	slices.Sort(names)
	return names, nil
}
