package link

import (
	"cmp"
	"context"
	"fmt"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/mustermetal/muster/pkg/internal/claim"
	"github.com/mustermetal/muster/pkg/member"
	"github.com/mustermetal/muster/pkg/plan"
	"github.com/mustermetal/muster/test/lan"
)

const (
	asProcess = "MUSTER_LINK_TEST_DIR" // makes the test binary a link process
	asAPI     = "MUSTER_LINK_TEST_API" // makes it an API server
	webPort   = 80
	beatPort  = 9765
	// patience bounds every wait. The tests in package claim check the timing.
	patience = 30 * time.Second
)

var (
	endpoints = []netip.Addr{lan.Addr4(50), lan.Addr6(50)}
	services  = []netip.Addr{lan.Addr4(200), lan.Addr6(200)}
	both      = slices.Concat(endpoints, services)
)

// rack is a LAN with servers that run the link process.
type rack struct {
	*testing.T
	*lan.LAN
	servers []*server
	macs    map[netip.Addr]*lan.MACs
}

type server struct {
	*lan.Host
	*Client
	r    *rack
	dir  string
	plan plan.Link
	api  *exec.Cmd
	cmd  *exec.Cmd
}

// newRack returns servers that have addrs in their plans, but have not started. Addresses that end in
// 50 are Elastic IPs.
func newRack(t *testing.T, servers int, addrs ...netip.Addr) *rack {
	t.Helper()
	if os.Geteuid() != 0 {
		t.Skip("only root can create the network namespaces that this test needs")
	}
	if _, err := exec.LookPath("nft"); err != nil {
		t.Skip("nft is not installed")
	}
	t.Parallel()
	network, err := lan.New()
	r := &rack{T: t, LAN: network, macs: map[netip.Addr]*lan.MACs{}}
	r.must(err)
	t.Cleanup(network.Close)
	for n := 1; n <= servers; n++ {
		r.addServer(n, addrs)
	}
	return r
}

// settledRack returns three running servers, once all four addresses have a holder.
func settledRack(t *testing.T) *rack {
	t.Helper()
	r := newRack(t, 3, both...)
	r.startAll()
	r.settle(both...)
	return r
}

func (r *rack) must(err error) {
	r.Helper()
	if err != nil {
		r.Fatal(err)
	}
}

func (r *rack) addServer(n int, addrs []netip.Addr) {
	h, err := r.AddHost(fmt.Sprintf("cp%d", n))
	r.must(err)
	dir, err := os.MkdirTemp("", "link") // t.TempDir is too long for a socket
	r.must(err)
	s := &server{Host: h, Client: NewClient(dir + "/link.sock"), r: r, dir: dir, plan: plan.Link{
		Cluster: strings.Repeat("c1", 16), Instance: fmt.Sprintf("%032x", n), Node: h.Name, Port: beatPort,
		HealthURL: lan.ReadyURL, HealthCA: dir + "/ca.crt", ServiceURL: lan.ReadyURL,
	}}
	var proxied []netip.Addr
	for _, addr := range addrs {
		if strings.HasSuffix(addr.String(), "50") {
			s.plan.ElasticIPs = append(s.plan.ElasticIPs, addr)
			continue
		}
		proxied = append(proxied, addr)
		s.plan.Services = append(s.plan.Services, plan.ServiceAddress{Prefix: netip.PrefixFrom(addr, addr.BitLen()), Service: "default/web"})
	}
	r.must(h.Proxy(webPort, proxied...))
	web, err := h.Serve(webPort)
	r.must(err)
	s.startAPI()
	r.servers = append(r.servers, s)
	r.Cleanup(func() {
		s.end(syscall.SIGKILL)
		s.killAPI()
		web.Close()
		if log, _ := os.ReadFile(filepath.Join(dir, "log")); r.Failed() {
			r.Logf("log of %s:\n%s", h.Name, log)
		}
		os.RemoveAll(dir)
	})
}

func (s *server) startAPI() {
	s.api = s.spawn(asAPI)
}

func (s *server) killAPI() {
	s.api.Process.Kill()
	s.api.Wait()
}

func (s *server) writePlan() {
	data, err := MarshalPlan(s.plan)
	s.r.must(err)
	s.r.must(os.WriteFile(s.dir+"/link.json", data, 0o600))
}

// start runs the process with the capabilities of muster-link.service.
func (s *server) start() {
	s.writePlan()
	s.r.eventually(func() string {
		_, err := os.Stat(s.plan.HealthCA)
		return unless(err == nil, "the API server of %s has not started", s.Name)
	})
	s.cmd = s.spawn(asProcess, "setpriv", "--bounding-set=-all,+net_admin,+net_raw", "--pdeathsig=keep")
}

// spawn starts the test binary in a role. Like a unit, it is scheduled separately from the tests.
func (s *server) spawn(role string, wrapper ...string) *exec.Cmd {
	log, err := os.OpenFile(s.dir+"/log", os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	s.r.must(err)
	defer log.Close()
	self, err := os.Executable()
	s.r.must(err)
	argv := append(wrapper, self)
	cmd := exec.Command(argv[0], argv[1:]...)
	cmd.Env, cmd.Stderr, cmd.SysProcAttr = append(os.Environ(), role+"="+s.dir, "GOMAXPROCS=1"), log, &syscall.SysProcAttr{Setsid: true}
	s.r.must(s.Start(cmd))
	return cmd
}

func (r *rack) startAll() {
	for _, s := range r.servers {
		s.start()
	}
}

func (s *server) end(sig syscall.Signal) error {
	if s.cmd == nil {
		return nil
	}
	cmd := s.cmd
	s.cmd = nil
	cmd.Process.Signal(sig)
	return cmd.Wait()
}

func (s *server) view(addr netip.Addr) member.LinkAddress {
	ctx, cancel := context.WithTimeout(s.r.Context(), patience)
	defer cancel()
	st, _ := s.Status(ctx) // the process may be starting
	for _, a := range st.Addresses {
		if a.Address == addr {
			return a
		}
	}
	return member.LinkAddress{}
}

// has reports whether addr is on one of the server's interfaces.
func (s *server) has(addr netip.Addr) bool {
	out, err := s.Run("", "ip", "-o", "addr", "show", "to", addr.String())
	s.r.must(err)
	return out != ""
}

// eventually waits until problem returns "".
func (r *rack) eventually(problem func() string) {
	r.Helper()
	for deadline := time.Now().Add(patience); ; time.Sleep(2 * lan.ProbePeriod) {
		if p := problem(); p == "" {
			return
		} else if time.Now().After(deadline) {
			r.Fatalf("after %v: %s", patience, p)
		}
	}
}

func unless(ok bool, format string, args ...any) string {
	if ok {
		return ""
	}
	return fmt.Sprintf(format, args...)
}

// expect waits until a server reports a state whose detail or MAC address contains part.
func (s *server) expect(state member.LinkState, part string, addrs ...netip.Addr) {
	s.r.Helper()
	for _, addr := range addrs {
		s.r.eventually(func() string {
			v := s.view(addr)
			return unless(v.State == state && strings.Contains(v.Detail+v.MAC, part), "%s reports %+v, want %s with %q", s.Name, v, state, part)
		})
	}
}

// answers returns the MAC addresses that answered each probe for addr.
func (r *rack) answers(addr netip.Addr) [][]string {
	if r.macs[addr] == nil {
		m, err := r.WatchMACs(addr)
		r.must(err)
		r.Cleanup(m.Stop)
		r.macs[addr] = m
	}
	return r.macs[addr].Rounds()
}

func (r *rack) others(except ...*server) []*server {
	return slices.DeleteFunc(slices.Clone(r.servers), func(s *server) bool { return slices.Contains(except, s) })
}

// settleOn waits until one of the given servers holds addr, the others agree, only its MAC address
// answers, and both clients reach it.
func (r *rack) settleOn(servers []*server, addr netip.Addr) (holder *server) {
	r.Helper()
	r.eventually(func() string {
		rounds := r.answers(addr)
		last := slices.Concat(rounds[max(0, len(rounds)-6):]...) // on a loaded machine, answers slip into the next round
		holder = nil
		for _, s := range servers {
			if len(last) >= 3 && !slices.ContainsFunc(last, func(mac string) bool { return mac != s.MAC }) {
				holder = s
			}
		}
		if holder == nil {
			return fmt.Sprintf("the last answers for %s are %v", addr, last)
		}
		for _, s := range servers {
			if v := s.view(addr); v.Holder != holder.Name || v.MAC != holder.MAC || (v.State == member.LinkHeld) != (s == holder) {
				return fmt.Sprintf("%s answers, but %s reports %+v", holder.Name, s.Name, v)
			}
		}
		return cmp.Or(reaches(r.Client, addr, holder), reaches(r.Remote, addr, holder))
	})
	return holder
}

// settle waits for a holder of each address, and for all servers to have passed their health checks.
func (r *rack) settle(addrs ...netip.Addr) map[netip.Addr]*server {
	r.Helper()
	for _, addr := range addrs {
		r.answers(addr)
	}
	holders := map[netip.Addr]*server{}
	for _, addr := range addrs {
		for _, s := range r.servers {
			r.eventually(func() string {
				v := s.view(addr)
				return unless(v.State == member.LinkHeld || v.State == member.LinkStandby, "%s reports %+v", s.Name, v)
			})
		}
	}
	for _, addr := range addrs {
		holders[addr] = r.settleOn(r.servers, addr)
	}
	return holders
}

// heldByFirst returns three running servers, of which the first has received all addresses by handover.
func heldByFirst(t *testing.T) (*rack, *server) {
	t.Helper()
	r := newRack(t, 3, both...)
	first := r.servers[0]
	for _, addr := range both {
		r.answers(addr)
	}
	r.servers[1].start()
	r.servers[1].expect(member.LinkHeld, "", both...)
	r.must(r.servers[1].Yield(t.Context(), true))
	first.start()
	first.expect(member.LinkHeld, "", both...)
	r.must(r.servers[1].Yield(t.Context(), false))
	r.servers[2].start()
	for addr, holder := range r.settle(both...) {
		if holder != first {
			t.Fatalf("%s moved to %s without a reason", addr, holder.Name)
		}
	}
	return r, first
}

func reaches(client *lan.Host, addr netip.Addr, want *server) string {
	c, name, err := client.Connect(netip.AddrPortFrom(addr, webPort), 500*time.Millisecond)
	if err == nil {
		c.Close()
	}
	return unless(name == want.Name, "%s reaches %q at %s (error: %v), want %s", client.Name, name, addr, err, want.Name)
}

// expectMove waits until the addresses have moved away from a server, and checks the reported cause.
func (r *rack) expectMove(from *server, cause member.MoveCause, addrs ...netip.Addr) {
	r.Helper()
	for _, addr := range addrs {
		if v := r.settleOn(r.others(from), addr).view(addr); v.Cause != cause || v.Former != from.Name || v.Since.IsZero() {
			r.Errorf("the new holder reports %+v, want cause %s and former holder %s", v, cause, from.Name)
		}
	}
}

// expectSteady checks that no other MAC address answers for the addresses during d.
func (r *rack) expectSteady(d time.Duration, addrs ...netip.Addr) {
	r.Helper()
	begin, holder := map[netip.Addr]int{}, map[netip.Addr][]string{}
	for _, addr := range addrs {
		r.eventually(func() string {
			rounds := r.answers(addr)
			begin[addr], holder[addr] = len(rounds), slices.Concat(rounds...)
			return unless(len(holder[addr]) > 0, "nobody answers for %s", addr)
		})
		holder[addr] = holder[addr][len(holder[addr])-1:]
	}
	for _, addr := range addrs {
		r.eventually(func() string {
			return unless(len(r.answers(addr)) > begin[addr]+int(d/lan.ProbePeriod), "the probes for %s have stopped", addr)
		})
		for _, macs := range r.answers(addr)[begin[addr]:] {
			if len(macs) > 0 && (len(macs) > 1 || macs[0] != holder[addr][0]) {
				r.Fatalf("%v answered for %s, want only %v", macs, addr, holder[addr])
			}
		}
	}
}

// measure records the clients' requests, and logs their gaps at the end of the test. It then checks
// that two MAC addresses never answered for long. The limit leaves room for a loaded machine.
func (r *rack) measure(addrs ...netip.Addr) {
	for _, addr := range addrs {
		begin := len(r.answers(addr))
		near := r.Client.Requests(netip.AddrPortFrom(addr, webPort), lan.ProbePeriod, 200*time.Millisecond)
		far := r.Remote.Requests(netip.AddrPortFrom(addr, webPort), lan.ProbePeriod, 200*time.Millisecond)
		r.Cleanup(func() {
			nearGap, nearFailed := lan.Gap(near())
			farGap, farFailed := lan.Gap(far())
			overlap := lan.Overlap(r.answers(addr)[begin:])
			r.Logf("%s: gap %v (%d failed), behind the router %v (%d failed), two MAC addresses for %v", addr, nearGap, nearFailed, farGap, farFailed, overlap)
			if overlap > 5*claim.Period {
				r.Errorf("two MAC addresses answered for %s for %v", addr, overlap)
			}
		})
	}
}
