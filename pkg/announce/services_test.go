package announce

import (
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/mustermetal/muster/pkg/member"
	"github.com/mustermetal/muster/pkg/plan"
)

// healthPorts are kube-proxy's for Services with policy Local.
type healthPorts struct {
	at      netip.Addr
	answers map[string]*healthPort
}

type healthPort struct {
	status atomic.Int64
	server *http.Server
}

// command has a port answer: "31999 200". With 0 nobody listens there.
func (h healthPorts) command(line string) error {
	port, word, _ := strings.Cut(line, " ")
	status, err := strconv.Atoi(word)
	if err != nil {
		return err
	}
	p := h.answers[port]
	if p == nil {
		host := h.at.String()
		if port == "10256" { // kube-proxy's own
			host = "127.0.0.1"
		}
		l, err := net.Listen("tcp", net.JoinHostPort(host, port))
		if err != nil {
			return err
		}
		p = &healthPort{}
		p.server = &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(int(p.status.Load())) })}
		h.answers[port] = p
		go func() { _ = p.server.Serve(l) }() // until it is closed
	}
	p.status.Store(int64(status))
	if status == 0 {
		delete(h.answers, port)
		return p.server.Close()
	}
	return nil
}

// setServices reads the words of the command services.
func (c *serverConfig) setServices(words []string) (err error) {
	private, _ := c.Device.Private(4)
	c.services = nil
	if c.maxPrefixes, err = strconv.Atoi(words[0]); err != nil {
		return err
	}
	for _, word := range words[1:] {
		word, affinity := strings.CutPrefix(word, "affinity:")
		prefix, port, local := strings.Cut(word, "=")
		s := plan.ServiceAddress{Affinity: affinity}
		if s.Prefix, err = netip.ParsePrefix(prefix); err != nil {
			return err
		}
		if local {
			s.HealthURL = "http://" + net.JoinHostPort(private.Prefix.Addr().String(), port) + "/healthz"
		}
		c.services = append(c.services, s)
	}
	return nil
}

// svc returns the address of Service n of the tests.
func svc(n int) netip.Prefix {
	return netip.PrefixFrom(netip.AddrFrom4([4]byte{147, 75, 41, byte(n)}), 32)
}

// why returns what status says against the address of a Service, "" if it is announced.
func (s *testServer) why(p netip.Prefix) string {
	s.t.Helper()
	st := s.status()
	i := slices.IndexFunc(st.Services, func(one ServiceStatus) bool { return one.Prefix == p })
	if i < 0 {
		s.t.Fatalf("status has no %s: %+v", p, st.Services)
	}
	if one := st.Services[i]; one.Announced != (one.Why == "") || one.Since.IsZero() || time.Since(one.Since) > time.Minute {
		s.t.Errorf("status of %s: %+v", p, one)
	}
	return st.Services[i].Why
}

func (r *rack) expectWhy(s *testServer, p netip.Prefix, want string) {
	r.t.Helper()
	r.within(5*time.Second, fmt.Sprintf("status says of %s: %q", p, want), func() bool {
		planned := slices.ContainsFunc(s.status().Services, func(one ServiceStatus) bool { return one.Prefix == p })
		return planned && strings.Contains(s.why(p), want) && (want != "") == (s.why(p) != "")
	})
}

// TestServices: Elastic IP and Services go over one session, each for reasons of its own.
func TestServices(t *testing.T) {
	r := startRack(t)
	one := startServer(t, "one", serverConfig{Device: serverDevice(1, "s3cret"), EIPs: []netip.Prefix{eip}})
	r.expectHops(10*time.Second, "the first version of a plan: the Elastic IP", eip, "10.70.1.1")
	r.within(5*time.Second, "all sessions up", func() bool {
		return !slices.ContainsFunc(one.status().Peers, func(p member.PeerStatus) bool { return p.State != established })
	})
	sessions := one.status().Peers
	sameSessions := func(when string) {
		t.Helper()
		if got := one.status().Peers; !slices.Equal(got, sessions) {
			t.Errorf("%s: sessions %+v, before %+v", when, got, sessions)
		}
	}
	six := netip.MustParsePrefix("2604:1380:41::1/128")

	one.tell(fmt.Sprintf("services 0 %s %s %s=31999", svc(1), six, svc(2)))
	r.expectHops(3*time.Second, "the second version: a Service", svc(1), "10.70.1.1")
	r.expectHops(3*time.Second, "of each family", six, "fd70:1::1")
	r.expectWhy(one, svc(2), "kube-proxy health port 31999 is not responding: dial tcp 10.70.1.1:31999: connect: connection refused")
	one.tell("port 31999 503")
	r.expectWhy(one, svc(2), "no ready pod on this server (health port 31999 returned 503)")
	one.tell("port 31999 200")
	r.expectHops(3*time.Second, "a ready pod", svc(2), "10.70.1.1")
	r.expectWhy(one, svc(2), "")

	one.tell("api kill")
	r.expectHops(3*time.Second, "API server killed: the Elastic IP goes", eip)
	if got := r.hops(svc(1)); len(got) != 1 {
		t.Errorf("with the API server the Service lost its route: next hops %v", got)
	}
	sameSessions("the plan turned into the second version")
	one.tell("port 31999 0")
	one.tell("restart")
	r.expectHops(time.Second, "speaker stopped: withdrawn", svc(1))
	r.expectHops(3*time.Second, "it remembers that Services work here", svc(1), "10.70.1.1")
	r.expectWhy(one, svc(2), "is not responding")
	one.tell("port 31999 200")
	one.tell("api start")
	r.expectHops(3*time.Second, "API server back", eip, "10.70.1.1")
	r.expectHops(3*time.Second, "kube-proxy back", svc(2), "10.70.1.1")

	for rest := firstRest; rest <= 2*firstRest; rest *= 2 {
		one.tell("port 31999 503")
		r.expectHops(3*time.Second, "no ready pod", svc(2))
		withdrawn := time.Now()
		one.tell("port 31999 200")
		r.expectWhy(one, svc(2), "flapped")
		r.expectHops(rest+time.Second, "a ready pod again: announced after a rest", svc(2), "10.70.1.1")
		const slack = 100 * time.Millisecond // of the routers
		if took := time.Since(withdrawn); took < rest-slack {
			t.Errorf("announced again after %v, want a rest of %v", took, rest)
		}
	}

	one.tell(fmt.Sprintf("services 0 %s=32000 %s=31999", svc(1), svc(2)))
	r.expectWhy(one, svc(2), "")
	if got := r.hops(svc(1)); len(got) != 1 || one.why(svc(1)) != "" {
		t.Errorf("a Service that turned Local lost its route before its health port was open: next hops %v", got)
	}
	must(t, one.Withhold(t.Context(), svc(1), true))
	r.expectHops(time.Second, "withheld: withdrawn", svc(1))
	r.expectWhy(one, svc(1), "withheld")

	sessions = one.status().Peers
	one.tell("services 0")
	r.expectHops(time.Second, "the first version again: no Service", svc(2))
	sameSessions("the plan turned back")
	if got := one.status(); len(got.Services) > 0 || !slices.Equal(got.Announced, []netip.Prefix{eip}) {
		t.Errorf("status %+v, want the Elastic IP alone", got)
	}
}

// TestMaxPrefixes: routers that end the session at the eleventh prefix never see it.
func TestMaxPrefixes(t *testing.T) {
	r := startRack(t)
	one := startServer(t, "one", serverConfig{Device: serverDevice(1, "s3cret"), EIPs: []netip.Prefix{eip}})
	r.expectHops(10*time.Second, "the Elastic IP", eip, "10.70.1.1")
	var sessions []member.PeerStatus
	r.within(5*time.Second, "all sessions up", func() bool {
		sessions = one.status().Peers
		return !slices.ContainsFunc(sessions, func(p member.PeerStatus) bool { return p.State != established })
	})
	plan := "services 10"
	for n := 1; n <= 12; n++ {
		plan += " " + svc(n).String()
		if n == 2 {
			plan += "=31999"
		}
	}
	all := func(without ...int) func() bool {
		return func() bool {
			for n := 1; n <= 12; n++ {
				want := 1
				if slices.Contains(without, n) {
					want = 0
				}
				if len(r.hops(svc(n))) != want || len(r.hops2(svc(n))) != want {
					return false
				}
			}
			return len(r.hops(eip)) == 1 && len(r.hops2(eip)) == 1
		}
	}
	one.tell("port 31999 503")
	one.tell(plan)
	r.within(5*time.Second, "ten prefixes, without the one that has no pod", all(2, 11, 12))
	r.expectWhy(one, svc(11), "prefix limit reached: the routers accept 10 prefixes, and 10 are announced")
	one.tell("port 31999 200")
	r.within(5*time.Second, "an older one takes the place of the last", all(10, 11, 12))
	one.tell("lo- " + eip.String())
	r.expectHops(time.Second, "the Elastic IP is away", eip)
	r.expectWhy(one, svc(10), "prefix limit reached: the routers accept 10 prefixes, with 9 announced and 1 reserved for Elastic IPs")
	one.tell("lo+ " + eip.String())
	r.within(time.Second, "and back in its place", all(10, 11, 12))
	if got := one.status().Peers; !slices.Equal(got, sessions) {
		t.Errorf("sessions %+v, before %+v", got, sessions)
	}
}

// TestWorker: a server without API server and Elastic IPs announces Services once they
// work there, and goes on when nothing answers any more.
func TestWorker(t *testing.T) {
	r := startRack(t)
	worker := startServer(t, "worker", serverConfig{Device: serverDevice(3, "s3cret"), Worker: true})
	worker.tell("api kill")
	worker.tell("services 0 " + svc(1).String())
	r.expectWhy(worker, svc(1), "Services are not reachable from this server yet (https://10.70.3.1:6443/readyz is not responding: dial tcp 10.70.3.1:6443: connect: connection refused)")
	worker.tell("api start")
	r.expectHops(10*time.Second, "Services work: announced", svc(1), "10.70.3.1")
	worker.tell("api kill")
	worker.tell("services 0 " + svc(1).String() + " " + svc(2).String())
	r.expectHops(3*time.Second, "no API server: another Service is announced all the same", svc(2), "10.70.3.1")
	if st := worker.status(); st.PlanVersion != 3 || !st.Healthy || len(st.Announced) > 0 || len(r.hops(svc(1))) != 1 {
		t.Errorf("status %+v, want version 3 and no Elastic IP", st)
	}
	logMemory(t, worker)
}
