package hostos

import (
	"os"
	"slices"
	"testing"
	"testing/fstest"
)

func rootWith(t *testing.T, files map[string]string) string {
	t.Helper()
	root, tree := t.TempDir(), fstest.MapFS{}
	for name, text := range files {
		tree[name] = &fstest.MapFile{Data: []byte(text)}
	}
	if err := os.CopyFS(root, tree); err != nil {
		t.Fatal(err)
	}
	return root
}

func TestDistribution(t *testing.T) {
	for _, c := range []struct{ name, osRelease, program, kernel, modules, losetup string }{
		{"Debian", "ID=debian", "apt-get", "6.12.0-amd64", "", "apt-get update && apt-get install -y mount"},
		{"Ubuntu", "ID=ubuntu\nID_LIKE=debian", "apt-get", "6.8.0-51-generic", "linux-modules-extra-6.8.0-51-generic", "apt-get update && apt-get install -y mount"},
		{"Rocky", "ID=\"rocky\"\nID_LIKE=\"rhel centos fedora\"", "dnf", "6.12.0-55.el10_0.x86_64", "kernel-modules-extra-6.12.0-55.el10_0.x86_64", "dnf install -y util-linux"},
		{"64k pages", "ID=rhel", "dnf", "6.12.0-55.el10.aarch64+64k", "kernel-64k-modules-extra-6.12.0-55.el10.aarch64", "dnf install -y util-linux"},
		{"Oracle", "ID=ol\nID_LIKE=fedora", "yum", "6.12.0-1.el10uek.x86_64", "kernel-uek-modules-extra-6.12.0-1.el10uek.x86_64", "yum install -y util-linux"},
		{"openSUSE", "ID=opensuse-leap\nID_LIKE='suse opensuse'", "zypper", "6.4.0-default", "", "zypper install -y util-linux"},
		{"Flatcar", "ID=flatcar\nID_LIKE=coreos", "dnf", "6.6.0-flatcar", "", ""},
	} {
		d := ReadDistribution(rootWith(t, map[string]string{"usr/lib/os-release": c.osRelease, "usr/bin/" + c.program: ""}))
		losetup := d.ProgramPackage("losetup")
		if losetup != "" {
			losetup = d.InstallCommand(losetup)
		}
		if modules := d.ModulesPackage(c.kernel); modules != c.modules || losetup != c.losetup {
			t.Errorf("%s: got %q and %q, want %q and %q", c.name, modules, losetup, c.modules, c.losetup)
		}
	}
	if d := ReadDistribution(rootWith(t, map[string]string{"etc/os-release": "ID=fedora", "usr/bin/dnf": "", "run/ostree-booted": ""})); d.Manager != "" {
		t.Errorf("an ostree system has the package manager %q", d.Manager)
	}
}

func TestActiveSwapDecodesPaths(t *testing.T) {
	got, err := ActiveSwap(rootWith(t, map[string]string{"proc/swaps": "Filename Type\n/dev/zram0 partition\n/my\\040swap file\n"}))
	if want := []string{"/dev/zram0", "/my swap"}; err != nil || !slices.Equal(got, want) {
		t.Errorf("got %q, %v; want %q", got, err, want)
	}
}

func TestSwapAtBoot(t *testing.T) {
	const generated = "run/systemd/generator.late/dev-sda3.swap"
	for name, c := range map[string]struct {
		files map[string]string
		want  bool
	}{
		"fstab entry":         {map[string]string{"etc/fstab": "/swap.img\tnone\tswap\tsw\t0\t0"}, true},
		"commented entry":     {map[string]string{"etc/fstab": "#/swap.img none swap sw 0 0\n/dev/b /swap ext4 defaults 0 0\n"}, false},
		"generated unit":      {map[string]string{generated: ""}, true},
		"enabled unit":        {map[string]string{"etc/systemd/system/multi-user.target.wants/a.swap": ""}, true},
		"unit with a drop-in": {map[string]string{generated: "", SwapDropIn[1:]: ""}, false},
	} {
		if got := SwapAtBoot(rootWith(t, c.files)); got != c.want {
			t.Errorf("%s: got %t", name, got)
		}
	}
}

func TestSudoFinds(t *testing.T) {
	const rhel = "Defaults    secure_path = /sbin:/bin:/usr/sbin:/usr/bin\n"
	for name, c := range map[string]struct {
		files map[string]string
		want  bool
	}{
		"no sudo":    {nil, true},
		"Debian":     {map[string]string{"etc/sudoers": "Defaults\tsecure_path=\"/usr/local/sbin:/usr/local/bin:/usr/bin\"\n"}, true},
		"RHEL":       {map[string]string{"etc/sudoers": rhel}, false},
		"comment":    {map[string]string{"etc/sudoers": "# " + rhel}, true},
		"overridden": {map[string]string{"etc/sudoers": rhel, "etc/sudoers.d/path": "Defaults secure_path=/usr/bin:/usr/local/bin\n"}, true},
	} {
		if got := SudoFinds(rootWith(t, c.files), "/usr/local/bin"); got != c.want {
			t.Errorf("%s: got %t", name, got)
		}
	}
}
