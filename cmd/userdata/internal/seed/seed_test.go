package seed

import (
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"gopkg.in/yaml.v3"

	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/layout"
)

func TestNetwork(t *testing.T) {
	const mac, v4 = `match: {mac: "52-54-00-12-34-56"}, `, "{address: 10.0.0.5/24, gateway: 10.0.0.1}"
	for name, row := range map[string]struct{ entry, want string }{
		"dual stack": {mac + "addresses: [" + v4 + ", {address: 'fd00::5/64', gateway: 'fe80::1'}]", `version: 2
ethernets:
  uplink:
    match: {macaddress: "52:54:00:12:34:56"}
    addresses: ["10.0.0.5/24", "fd00::5/64"]
    routes: [{to: "0.0.0.0/0", via: "10.0.0.1"}, {to: "::/0", via: "fe80::1"}]
    nameservers: {addresses: ["10.0.0.2"]}
`},
		"no MAC":             {"addresses: [" + v4 + "]", ""},
		"no address":         {mac, ""},
		"no gateway":         {mac + "addresses: [{address: 10.0.0.5/24}]", ""},
		"public and private": {mac + "addresses: [" + v4 + ", {address: 192.0.2.5/24, gateway: 192.0.2.1}]", ""},
	} {
		var server cluster.StaticServer
		if err := yaml.Unmarshal([]byte("{"+row.entry+"}"), &server); err != nil {
			t.Fatal(err)
		}
		if got := string(network(server, []netip.Addr{netip.MustParseAddr("10.0.0.2")})); got != row.want {
			t.Errorf("%s: got\n%s\nwant\n%s", name, got, row.want)
		}
	}
}

// TestCopyAgent uses directories as disks, because mounting one requires the kernel's isofs module.
func TestCopyAgent(t *testing.T) {
	var config struct{ Runcmd [][]string }
	if err := yaml.Unmarshal(CopyAgent(layout.Opt).Data, &config); err != nil {
		t.Fatal(err)
	}
	argv := config.Runcmd[0]
	if got := strings.Join(argv[3:], " "); got != "sh /opt/bin/bootstrap /opt/bin" {
		t.Fatalf("arguments: %s", got)
	}
	const fakes = `blkid() { echo "$DISKS"; }
uname() { echo "$MACHINE"; }
mount() { cp -R "$5/." "$6"; }
umount() { rm -f "$1"/*; }
`
	for _, row := range []struct{ name, machine, disks, want string }{
		{"amd64", "x86_64", "seed", "amd64"},
		{"arm64 behind other disks", "aarch64", "broken empty seed", "arm64"},
		{"no disk", "x86_64", "", ""},
	} {
		t.Run(row.name, func(t *testing.T) {
			dir := t.TempDir()
			os.Mkdir(filepath.Join(dir, "seed"), 0o700)
			os.Mkdir(filepath.Join(dir, "empty"), 0o700)
			for _, arch := range []string{"amd64", "arm64"} {
				os.WriteFile(filepath.Join(dir, "seed", AgentFile(arch)), []byte(arch), 0o400)
			}
			cmd := exec.Command(argv[0], argv[1], fakes+argv[2], "sh", "bin/bootstrap", "bin")
			cmd.Dir, cmd.Env = dir, append(os.Environ(), "DISKS="+row.disks, "MACHINE="+row.machine)
			out, err := cmd.CombinedOutput()
			got, _ := os.ReadFile(filepath.Join(dir, "bin/bootstrap"))
			if err != nil || string(got) != row.want || strings.Contains(string(out), "cannot copy the agent") != (row.want == "") {
				t.Fatalf("installed %q, want %q: %v\n%s", got, row.want, err, out)
			}
			if _, err := exec.LookPath(filepath.Join(dir, "bin/bootstrap")); row.want != "" && err != nil {
				t.Error(err)
			}
		})
	}
}
