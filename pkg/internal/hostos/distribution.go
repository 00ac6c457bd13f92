package hostos

import (
	"cmp"
	"slices"
	"strings"
)

// Package managers.
const (
	Apt    = "apt-get"
	DNF    = "dnf"
	Yum    = "yum"
	Zypper = "zypper"
)

// Distribution describes how packages are named and installed on a server.
type Distribution struct {
	// Manager is "" if the distribution is unknown or immutable.
	Manager string
	ids     []string // ID and ID_LIKE from os-release
}

// ReadDistribution identifies the distribution from os-release.
func ReadDistribution(root string) Distribution {
	text := cmp.Or(Read(root, "/etc/os-release"), Read(root, "/usr/lib/os-release"))
	d := Distribution{ids: strings.Fields(Variable(text, "ID") + " " + Variable(text, "ID_LIKE"))}
	var managers []string
	switch {
	case exists(root, "/run/ostree-booted"): // /usr is read-only
	case d.like("debian", "ubuntu"):
		managers = []string{Apt}
	case d.like("rhel", "centos", "fedora"):
		managers = []string{DNF, Yum}
	case d.like("suse", "sles"):
		managers = []string{Zypper}
	}
	if i := slices.IndexFunc(managers, func(m string) bool { return HasProgram(root, m) }); i >= 0 {
		d.Manager = managers[i]
	}
	return d
}

func (d Distribution) like(ids ...string) bool {
	return slices.ContainsFunc(ids, func(id string) bool { return slices.Contains(d.ids, id) })
}

// ProgramPackage returns the package that contains a program, or "" if it is unknown.
func (d Distribution) ProgramPackage(program string) string {
	switch {
	case d.Manager == "":
		return ""
	case d.Manager == Apt && (program == "mount" || program == "losetup"):
		return "mount"
	}
	return map[string]string{"cp": "coreutils", "mount": "util-linux", "losetup": "util-linux", "nft": "nftables"}[program]
}

// ModulesPackage returns the package with the optional modules of a kernel release, or "" if the
// distribution ships all modules with the kernel. The name includes the release, because the
// bare name would install the modules of the newest kernel.
func (d Distribution) ModulesPackage(release string) string {
	switch {
	case release == "":
	case d.Manager == Apt && d.like("ubuntu"):
		return "linux-modules-extra-" + release
	case d.Manager == DNF || d.Manager == Yum:
		kernel := "kernel"
		if strings.Contains(release, "uek") {
			kernel += "-uek"
		}
		version, variant, ok := strings.Cut(release, "+") // for example aarch64+64k
		if ok {
			kernel += "-" + variant
		}
		return kernel + "-modules-extra-" + version
	}
	return ""
}

// InstallCommand returns the shell command with which an operator installs packages.
func (d Distribution) InstallCommand(packages ...string) string {
	command := d.Manager + " install -y " + strings.Join(packages, " ")
	if d.Manager == Apt { // cloud images have no package lists
		return "apt-get update && " + command
	}
	return command
}
