package machines

import (
	"bufio"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/vishvananda/netlink"

	"github.com/mustermetal/muster/pkg/ipc"
	"github.com/mustermetal/muster/pkg/member"
	"github.com/mustermetal/muster/pkg/plan"
)

// vlan is one of the two segments that a server's bond carries.
type vlan struct {
	id    int
	iface string // on a server
}

var (
	tagged, untagged = vlan{20, "bond0.20"}, vlan{1, "bond0"}

	endpoints = tagged.hosts(50)
	services  = [][2]netip.Addr{tagged.hosts(200), untagged.hosts(200)}
	shared    = slices.Concat(endpoints[:], services[0][:], services[1][:])
)

// hosts returns the IPv4 and IPv6 addresses of a host.
func (v vlan) hosts(n int) [2]netip.Addr {
	return [2]netip.Addr{netip.MustParseAddr(fmt.Sprintf("10.0.%d.%d", v.id, n)), netip.MustParseAddr(fmt.Sprintf("fd00:%d::%d", v.id, n))}
}

func vlanOf(addr netip.Addr) vlan {
	if slices.Contains(services[1][:], addr) {
		return untagged
	}
	return tagged
}

// TestLANBonds runs bootstrap link on two servers that have a bond with a VLAN on top. It checks who
// answers on each segment while ports and whole bonds fail.
func TestLANBonds(t *testing.T) {
	if !inGuest() {
		r, files := newRack(t, newEmptySite(t), "bonds"), t.TempDir()
		run(t, "cp", "../../bin/bootstrap", files)
		runInGuest(t, r, files)
		return
	}
	t.Log(run(t, "sh", "-ec", "uname -r; mkdir /run/muster; modprobe bonding max_bonds=0; modprobe dummy numdummies=0"))
	for _, mode := range []string{"802.3ad", "active-backup"} {
		t.Run(mode, func(t *testing.T) {
			t.Parallel()
			testBonds(t, newBondedRack(t, mode))
		})
	}
}

func testBonds(t *testing.T, r *bondedRack) {
	holders := r.settle(t)
	conns := r.connect(t, holders)
	for port := range 2 {
		for _, s := range r.servers {
			r.setPorts(t, s, "down", port)
		}
		r.stays(t, fmt.Sprint("without port ", port), holders, conns)
		for _, s := range r.servers {
			r.setPorts(t, s, "up", port)
		}
		r.awaitBonds(t)
	}
	r.stays(t, "with both ports", holders, conns)

	// In IPVS mode with strictARP, kube-proxy adds each Service address to every node in this way.
	for _, s := range r.servers {
		s.sh(t, "sysctl net.ipv4.conf.all.arp_ignore=1 net.ipv4.conf.all.arp_announce=2")
		script := "link add kube-ipvs0 type dummy"
		for _, addr := range shared[len(endpoints):] {
			script += fmt.Sprintf("\naddress add %s dev kube-ipvs0", addr)
		}
		s.ip(t, "%s", script)
	}
	r.stays(t, "with kube-ipvs0", holders, conns)

	lost := holders[endpoints[0]].server
	r.setPorts(t, lost, "down", 0, 1)
	holders = r.settle(t)
	for addr, h := range holders {
		if h.server == lost {
			t.Fatalf("%s still holds %s without a carrier", lost.namespace, addr)
		}
	}
	conns = r.connect(t, holders)
	r.stays(t, "without one server", holders, conns)

	r.setPorts(t, lost, "up", 0, 1)
	r.awaitBonds(t)
	r.stays(t, "after the server has returned", holders, conns)
}

// bondedRack is a switch with two servers, a client and an observer for each segment.
type bondedRack struct {
	mode       string
	sw, client namespace
	servers    []*bondedServer
	observers  map[vlan]*observer
}

type bondedServer struct {
	namespace
	number int
	socket *ipc.Client
}

// holder is the server that holds an address, and how often that server has taken it.
type holder struct {
	server *bondedServer
	moves  int
}

func newBondedRack(t *testing.T, mode string) *bondedRack {
	r := &bondedRack{mode: mode, sw: newNamespace(t, mode+"-switch"), client: newNamespace(t, mode+"-client"), observers: map[vlan]*observer{}}
	r.sw.ip(t, "link add br0 up type bridge vlan_filtering 1")
	watcher := newNamespace(t, mode+"-observer")
	for _, v := range []vlan{tagged, untagged} {
		name := fmt.Sprint("vlan", v.id)
		for port, n := range map[string]namespace{"c" + name: r.client, "o" + name: watcher} {
			r.sw.ip(t, "link add %s up master br0 type veth peer name %s netns %s", port, name, n)
			r.sw.sh(t, "bridge vlan del dev %s vid 1; bridge vlan add dev %[1]s vid %d pvid untagged", port, v.id)
		}
		r.client.configure(t, name, v.hosts(8))
		watcher.configure(t, name, v.hosts(9))
		r.observers[v] = observe(t, watcher, name, v.hosts(9), shared)
	}
	for number := 1; number <= 2; number++ {
		r.addServer(t, number)
	}
	r.awaitBonds(t)
	for _, s := range r.servers {
		s.run(t)
	}
	return r
}

func (n namespace) configure(t *testing.T, name string, addrs [2]netip.Addr) {
	n.ip(t, "link set %s up\naddress add %s/24 dev %[1]s\naddress add %[3]s/64 dev %[1]s nodad", name, addrs[0], addrs[1])
}

func (n namespace) link(t *testing.T, name string) (link netlink.Link) {
	must(t, n.do(func() (err error) {
		link, err = netlink.LinkByName(name)
		return err
	}))
	return link
}

// switchPort names the switch's end of a server's cable.
func (s *bondedServer) switchPort(port int) string { return fmt.Sprintf("s%dp%d", s.number, port) }

func (r *bondedRack) lacp() bool { return r.mode == "802.3ad" }

func (r *bondedRack) addServer(t *testing.T, number int) {
	s := &bondedServer{namespace: newNamespace(t, fmt.Sprintf("%s-%d", r.mode, number)), number: number}
	r.servers = append(r.servers, s)
	bond, master, trunks := "type bond miimon 100 mode "+r.mode, "br0", []string{s.switchPort(0), s.switchPort(1)}
	if r.lacp() { // the switch needs a bond as well; otherwise its ports are independent
		bond, master = bond+" lacp_rate fast xmit_hash_policy layer3+4", fmt.Sprint("lag", number)
		trunks = []string{master}
		r.sw.ip(t, "link add %s up master br0 %s", master, bond)
	}
	s.ip(t, "link add bond0 %s\nlink add bond0.20 link bond0 type vlan id 20", bond)
	for port := range 2 {
		r.sw.ip(t, "link add %s master %s type veth peer name eth%d netns %s\nlink set %[1]s up", s.switchPort(port), master, port, s.namespace)
		s.ip(t, "link set eth%d master bond0", port)
	}
	for _, trunk := range trunks {
		r.sw.sh(t, "bridge vlan add dev %s vid %d", trunk, tagged.id)
	}
	s.configure(t, untagged.iface, untagged.hosts(10+number))
	s.configure(t, tagged.iface, tagged.hosts(10+number))
}

// setPorts plugs or unplugs a server's cables at the switch.
func (r *bondedRack) setPorts(t *testing.T, s *bondedServer, state string, ports ...int) {
	var script []string
	for _, port := range ports {
		script = append(script, fmt.Sprint("link set ", s.switchPort(port), " ", state))
	}
	r.sw.ip(t, "%s", strings.Join(script, "\n"))
}

func (r *bondedRack) awaitBonds(t *testing.T) {
	t.Helper()
	const forwarding = 0x38 // the LACP state: synchronised, collecting and distributing
	eventually(t, "all ports of the bonds are up", func() error {
		for _, s := range r.servers {
			for port := range 2 {
				p := s.link(t, fmt.Sprint("eth", port)).Attrs().Slave.(*netlink.BondSlave)
				if p.MiiStatus != netlink.BondLinkUp || r.lacp() && p.AdActorOperPortState&uint8(p.AdPartnerOperPortState)&forwarding != forwarding {
					return fmt.Errorf("port %d of %s has the state %+v", port, s.namespace, p)
				}
			}
		}
		return nil
	})
}

// run starts bootstrap link with a plan that names no interface, and stand-ins for the API server,
// kube-proxy and a pod. The pod answers each line with the server's name.
func (s *bondedServer) run(t *testing.T) {
	api := &httptest.Server{Listener: s.listen(t, "127.0.0.1:6443"), Config: &http.Server{Handler: http.HandlerFunc(func(http.ResponseWriter, *http.Request) {})}}
	api.StartTLS()
	serve(s.listen(t, ":80"), func(conn net.Conn) {
		for lines := bufio.NewScanner(conn); lines.Scan(); {
			fmt.Fprintln(conn, s.namespace)
		}
	})
	dir := t.TempDir()
	p := plan.Link{
		Version: plan.LinkVersion, Cluster: strings.Repeat("c", 32), Instance: fmt.Sprintf("%032x", s.number), Node: fmt.Sprint("cp", s.number), Port: 9765,
		ElasticIPs: endpoints[:], HealthURL: api.URL + "/readyz", ServiceURL: api.URL + "/readyz", HealthCA: dir + "/ca.crt",
	}
	for family, iptables := range []string{"iptables", "ip6tables"} {
		for _, service := range services {
			addr := service[family]
			p.Services = append(p.Services, plan.ServiceAddress{Prefix: netip.PrefixFrom(addr, addr.BitLen()), Service: "default/web"})
			s.sh(t, "%s -t nat -A PREROUTING -d %s -p tcp -j DNAT --to-destination %s", iptables, addr, tagged.hosts(10 + s.number)[family])
		}
	}
	data, err := json.Marshal(p)
	must(t, err)
	write(t, dir+"/link.json", string(data))
	write(t, p.HealthCA, string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: api.Certificate().Raw})))
	s.start(t, guestFiles+"bootstrap", "link", "--config", dir+"/link.json", "--socket", dir+"/link.sock")
	s.socket = ipc.Service{Away: errors.New("bootstrap link is not responding"), Units: []string{"muster-link"}, MaxAnswer: 1 << 20}.Client(dir + "/link.sock")
}

// holders asks the servers, and fails unless each address has one holder and the right interface.
func (r *bondedRack) holders(t *testing.T) (map[netip.Addr]holder, error) {
	holders := map[netip.Addr]holder{}
	for _, s := range r.servers {
		var status member.LinkStatus
		if err := s.socket.Get(t.Context(), "/v1/status", &status); err != nil {
			return nil, err
		}
		unplugged := s.link(t, "bond0").Attrs().OperState != netlink.OperUp
		for _, a := range status.Addresses {
			_, taken := holders[a.Address]
			switch {
			case a.Interface != vlanOf(a.Address).iface || a.Conflict != "":
			case a.State == member.LinkHeld && !taken:
				holders[a.Address] = holder{s, a.Moves}
				continue
			case a.State == member.LinkStandby || a.State == member.LinkUnfit && unplugged:
				continue
			}
			return nil, fmt.Errorf("%s reports %+v", s.namespace, a)
		}
	}
	if len(holders) != len(shared) {
		return nil, fmt.Errorf("only %v have a holder", slices.Collect(maps.Keys(holders)))
	}
	return holders, nil
}

// watch waits until each holder has answered for the given time. It fails if the holders have
// changed, or if any other MAC address or segment has carried a claim since the observers were reset.
func (r *bondedRack) watch(t *testing.T, holders map[netip.Addr]holder, period time.Duration) error {
	macs, before := map[netip.Addr]string{}, map[netip.Addr]int{}
	for addr, h := range holders {
		v := vlanOf(addr)
		macs[addr] = h.server.link(t, v.iface).Attrs().HardwareAddr.String()
		before[addr] = r.observers[v].claims()[addr][macs[addr]]
	}
	for deadline := time.Now().Add(time.Minute); time.Now().Before(deadline); <-time.After(askPeriod) {
		done := true
		for v, o := range r.observers {
			seen := o.claims()
			for addr, mac := range macs {
				if v == vlanOf(addr) {
					done = done && seen[addr][mac] >= before[addr]+int(period/askPeriod)
					delete(seen[addr], mac)
				} else if addr == endpoints[0] {
					// Without arp_ignore, the kernel answers for its IPv4 addresses on every interface.
					delete(seen[addr], mac)
				}
				if len(seen[addr]) > 0 {
					return fmt.Errorf("%s is held by %s on VLAN %d, but was claimed on VLAN %d by %v", addr, mac, vlanOf(addr).id, v.id, seen[addr])
				}
			}
		}
		if done {
			now, err := r.holders(t)
			if err == nil && !maps.Equal(now, holders) {
				err = fmt.Errorf("the holders have changed from %v to %v", holders, now)
			}
			return err
		}
	}
	return fmt.Errorf("want answers from %v, but saw %v and %v", macs, r.observers[tagged].claims(), r.observers[untagged].claims())
}

// settle waits until the addresses have stopped moving.
func (r *bondedRack) settle(t *testing.T) (holders map[netip.Addr]holder) {
	t.Helper()
	eventually(t, "each address has one holder", func() (err error) {
		if holders, err = r.holders(t); err != nil {
			return err
		}
		for _, o := range r.observers {
			o.reset()
		}
		return r.watch(t, holders, 2*time.Second)
	})
	return holders
}

// connect opens the client's connection to each address.
func (r *bondedRack) connect(t *testing.T, holders map[netip.Addr]holder) map[netip.Addr]net.Conn {
	t.Helper()
	conns := map[netip.Addr]net.Conn{}
	for addr := range holders {
		conn, err := r.client.dial("tcp", netip.AddrPortFrom(addr, 80).String())
		must(t, err)
		t.Cleanup(func() { conn.Close() })
		conns[addr] = conn
	}
	return conns
}

// stays checks, for longer than a takeover would take, that no address moves and that the client's
// connections still reach the holders.
func (r *bondedRack) stays(t *testing.T, when string, holders map[netip.Addr]holder, conns map[netip.Addr]net.Conn) {
	t.Helper()
	for addr, conn := range conns {
		must(t, conn.SetDeadline(time.Now().Add(patience)))
		fmt.Fprintln(conn)
		name, err := bufio.NewReader(conn).ReadString('\n')
		if want := holders[addr].server.namespace; err != nil || namespace(strings.TrimSpace(name)) != want {
			t.Fatalf("%s: %s answered %q, %v; want %s", when, addr, name, err, want)
		}
	}
	if err := r.watch(t, holders, 3*time.Second); err != nil {
		t.Fatalf("%s: %v", when, err)
	}
	t.Logf("%s %s: no address has moved", time.Now().Format("15:04:05.0"), when)
}
