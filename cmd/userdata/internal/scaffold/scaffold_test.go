package scaffold

import (
	"fmt"
	"net/netip"
	"regexp"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/mustermetal/muster/cmd/userdata/internal/inventory"
	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/plan"
)

func servers(t *testing.T, csv string) []inventory.Server {
	t.Helper()
	list, err := inventory.Read("servers.csv", strings.NewReader(csv))
	if err != nil {
		t.Fatal(err)
	}
	return list.Servers
}

// generate also checks what holds for every variant: no problems other than a warning on a CHANGE
// line or about the missing lock file.
func generate(t *testing.T, o Options) (File, cluster.Spec) {
	t.Helper()
	o.Name, o.ID, o.AgentFrom = "lab", "5b0c6d1f9e2a47b88c3d4e5f60718293", cluster.AgentFromLocal
	file, err := New(o)
	if err != nil {
		t.Fatal(err)
	}
	text := string(file.Text)
	c, problems := cluster.Parse("cluster.yaml", file.Text)
	for _, p := range problems {
		expected := strings.HasSuffix(strings.Split(text, "\n")[p.Line-1], " # CHANGE") || strings.Contains(p.Hint, "userdata lock")
		if p.Severity == cluster.SeverityError || !expected {
			t.Errorf("%s\n%s", p, text)
		}
	}
	if strings.Count(text, "\n  kubernetes:\n") != 1 || regexp.MustCompile(`(?m)^  (identity|time|unsafe|containerd):`).MatchString(text) {
		t.Errorf("the test rig cannot insert its settings:\n%s", text)
	}
	if s := c.Spec; s.Agent.From != o.AgentFrom || !s.Host.InstallPackages || !s.Host.OpenPorts {
		t.Errorf("agent %+v, host %+v", s.Agent, s.Host)
	}
	return file, c.Spec
}

func TestEveryVariantIsValid(t *testing.T) {
	const one = "name,ip\n007,192.168.1.10\n"
	inventories := map[string][]inventory.Server{
		"none":  nil,
		"one":   servers(t, one),
		"three": servers(t, one+"null,192.168.1.11/24\nno,192.168.1.12 147.75.1.2/31\n"),
	}
	for _, platform := range append([]string{""}, Platforms...) {
		for name, list := range inventories {
			for _, endpoint := range []string{"", "api.example.net:443"} {
				t.Run(fmt.Sprintf("%s,%s,%s", platform, name, endpoint), func(t *testing.T) {
					file, spec := generate(t, Options{Platform: platform, Inventory: list, Endpoint: endpoint, Serve: "172.24.0.5:8080", Architecture: "arm64"})
					packet, want := spec.Platform == cluster.PlatformPacket, 0
					shared := endpoint == "" && name != "one" && packet
					if local := spec.Kubernetes.Endpoint.Local; local != (endpoint == "" && !packet) {
						t.Errorf("local endpoint: %t", local)
					}
					for _, n := range []struct {
						applies bool
						lines   int
					}{{packet, 1}, {shared, 2}, {list == nil && platform == "hetzner", 1}, {list == nil && platform == "static", 5}} {
						if n.applies {
							want += n.lines
						}
					}
					if got := strings.Count(string(file.Text), "CHANGE"); got != want {
						t.Errorf("%d CHANGE lines, want %d:\n%s", got, want, file.Text)
					}
					if got := strings.Contains(strings.ToLower(string(file.Text)), "bgp"); got != (packet || platform == "vultr") {
						t.Errorf("mentions BGP: %t", got)
					}
					if got := len(plan.StaticDevices(spec.Static)); list != nil && got != len(list) {
						t.Errorf("describes %d of %d servers", got, len(list))
					}
				})
			}
		}
		t.Run(platform+",one server", func(t *testing.T) { generate(t, Options{Platform: platform, Servers: 1}) })
	}
}

func TestRoles(t *testing.T) {
	for _, tt := range []struct {
		roles  string
		planes int
		want   string // control planes, eligible servers, workloads, first discovery address, warnings
	}{
		{"-", 0, "1 [] all 10.0.0.1 0"},
		{"- -", 0, "1 []  10.0.0.1 0"},
		{"- - - - -", 0, "3 []  10.0.0.1 0"},
		{"cp cp cp", 0, "3 [] all 10.0.0.1 0"},
		{"worker - cp", 0, "1 [s3]  10.0.0.3 0"},
		{"worker - -", 0, "1 [s2 s3]  10.0.0.2 0"},
		{"cp+worker worker", 0, "1 [s1] all 10.0.0.1 0"},
		{"cp cp worker", 0, "1 [s1 s2]  10.0.0.1 1"},
		{"cp cp cp worker", 1, "1 [s1 s2 s3]  10.0.0.1 0"},
		{"cp cp cp cp cp cp cp cp cp", 0, "7 []  10.0.0.1 1"},
	} {
		csv := "name,ip,role\n"
		for i, role := range strings.Fields(tt.roles) {
			csv += fmt.Sprintf("s%d,10.0.0.%[1]d,%s\n", i+1, role)
		}
		file, spec := generate(t, Options{Inventory: servers(t, csv), ControlPlanes: tt.planes})
		s := spec.Servers
		if got := fmt.Sprintf("%d %v %s %s %d", s.ControlPlanes, s.Eligible.List, s.Workloads, spec.Discovery[0].Static[0], len(file.Warnings)); got != tt.want {
			t.Errorf("%s: %q, want %q", tt.roles, got, tt.want)
		}
	}
}

func TestRanges(t *testing.T) {
	at := func(address string) []inventory.Server { return servers(t, "name,ip\na,"+address) }
	for _, tt := range []struct {
		o    Options
		want string
	}{
		{Options{}, "[172.16.0.0/12] [192.168.0.0/16]"},
		{Options{Inventory: at("192.168.1.10/24")}, "[10.56.0.0/16] [10.57.0.0/20]"},
		{Options{Inventory: at("10.56.200.1"), Serve: "10.57.0.5:80", Endpoint: "10.59.0.1:6443"}, "[10.58.0.0/16] [10.60.0.0/20]"},
		{Options{Inventory: at("10.1.0.1/8")}, "[172.24.0.0/16] [172.25.0.0/20]"},
		{Options{Inventory: at("10.1.0.1/8 172.16.0.1/12")}, "[100.72.0.0/16] [100.73.0.0/20]"},
		{Options{Inventory: at("fd00::1/64")}, "[fd5b:c6d:1f9e::/56] [fd5b:c6d:1f9e:ff00::/112]"},
		{Options{Platform: "packet"}, "[172.24.0.0/16] [172.25.0.0/20]"},
		{Options{Platform: "ec2", Servers: 65}, "[10.56.0.0/15] [10.58.0.0/19]"},
		{Options{Platform: "ec2", Servers: 1000}, "[10.56.0.0/13] [10.72.0.0/17]"},
	} {
		_, spec := generate(t, tt.o)
		if got := fmt.Sprint(spec.Kubernetes.PodSubnets, spec.Kubernetes.ServiceSubnets); got != tt.want {
			t.Errorf("%+v: %s, want %s", tt.o, got, tt.want)
		}
	}
}

func TestRangesAvoidTheSiteAndLeaveRoom(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		s := site{Options: Options{Servers: rapid.IntRange(1, 1000).Draw(t, "servers")}}
		var addresses []cluster.StaticAddress
		for range rapid.IntRange(1, 8).Draw(t, "networks") {
			a := netip.AddrFrom4([4]byte{rapid.SampledFrom([]byte{10, 172}).Draw(t, "first"), rapid.ByteRange(16, 80).Draw(t, "second"), rapid.Byte().Draw(t, "third"), 1})
			addresses = append(addresses, cluster.StaticAddress{Address: netip.PrefixFrom(a, rapid.IntRange(8, 32).Draw(t, "length"))})
		}
		s.Inventory = []inventory.Server{{Addresses: addresses}}
		if err := s.chooseRanges(); err != nil || s.Pods[0].Overlaps(s.Services[0]) || 1<<(24-s.Pods[0].Bits()) < 2*s.Servers {
			t.Fatalf("pods %s, Services %s, %v", s.Pods, s.Services, err)
		}
		for _, a := range addresses {
			if a.Address.Overlaps(s.Pods[0]) || a.Address.Overlaps(s.Services[0]) {
				t.Fatalf("%s overlaps %s or %s", a.Address, s.Pods, s.Services)
			}
		}
	})
}

func TestFirewallProtectsServersOutsidePrivateRanges(t *testing.T) {
	for _, csv := range []string{"name,private ip\na,130.1.2.3\nb,130.1.2.4", "name,ip\na,100.64.0.1/24 147.75.1.1\nb,100.64.0.2/24 147.75.1.2"} {
		_, spec := generate(t, Options{Inventory: servers(t, csv)})
		if f := plan.FirewallFor(spec, plan.StaticDevices(spec.Static)[0]); !f.On {
			t.Errorf("%q: the firewall is off: %s", csv, f.Why)
		}
	}
}
