package remote

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net"
	"net/http/httptest"
	"net/netip"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/mustermetal/muster/cmd/userdata/internal/sshtest"
	"github.com/mustermetal/muster/pkg/layout"
	"github.com/mustermetal/muster/test/released"
)

func refused(t *testing.T, c *Cluster, code int, text string) {
	t.Helper()
	_, err := c.Connect(t.Context(), ControlPlane)
	wantError(t, err, code, text)
}

func TestHostKeys(t *testing.T) {
	rack := sshtest.New(t)
	server := rack.Add("cp1", "192.0.2.1")
	server.Route("192.0.2.11")
	c := clusterAt(t, rack, "192.0.2.11")
	refused(t, c, 77, "--accept-new-host-keys")
	c.AcceptNew = true
	connect(t, c, AnyServer, "cp1")

	server.ChangeHostKey()
	server.Route("cp1") // under this name, the new key would be accepted
	before := rack.Read(rack.KnownHosts)
	refused(t, c, 77, "REMOTE HOST IDENTIFICATION HAS CHANGED")
	c.AcceptNew = false
	rack.Configure("*", "StrictHostKeyChecking no", "LogLevel QUIET")
	refused(t, c, 77, "host key has changed")
	if rack.Read(rack.KnownHosts) != before {
		t.Error("known_hosts was changed")
	}
}

func TestPromptForHostKey(t *testing.T) {
	rack := sshtest.New(t)
	rack.Add("cp1", "192.0.2.1").Route("192.0.2.11")
	askpass := t.TempDir() + "/askpass"
	must(t, os.WriteFile(askpass, []byte("#!/bin/sh\necho yes\n"), 0o700))
	t.Setenv("SSH_ASKPASS", askpass)
	t.Setenv("SSH_ASKPASS_REQUIRE", "force")
	c := clusterAt(t, rack, "192.0.2.11")
	refused(t, c, 77, "not in known_hosts")
	c.Prompt = true
	connect(t, c, AnyServer, "cp1")
}

func TestUnsuitableServers(t *testing.T) {
	rack := sshtest.New(t)
	server := rack.Add("w1", "192.0.2.1")
	c := clusterAt(t, rack, "192.0.2.1")
	refused(t, c, 69, "not a control plane")
	server.Write(layout.Members, `{"content": [{"name": "cp1", "address": "192.0.2.1"}]}`)
	c.On = "cp1"
	refused(t, c, 69, "this is server w1, not cp1")
	server.Write(layout.ClusterFile, "spec:\n  id: "+strings.Repeat("a", 32))
	refused(t, c, 69, "another cluster")
	c.User = "guest"
	refused(t, c, 77, "sudo without a password")
	c.User = "stranger"
	refused(t, c, 77, "--ssh-user")
}

// At LogLevel=ERROR, ssh does not report a connection that is closed during the key exchange.
func TestSilentFailures(t *testing.T) {
	rack := sshtest.New(t)
	server := rack.Add("cp1", "192.0.2.1")
	rack.Configure("192.0.2.2", "ProxyCommand sh -c 'read -r banner; echo SSH-2.0-closing'")
	refused(t, clusterAt(t, rack, "192.0.2.2"), 69, "closed or timed out")

	server.Write("/opt/home/.ssh/rc", "")
	server.Write("/sshd_config", rack.Read(server.Root+"/sshd_config")+"ForceCommand echo Please log in as debian; exit 142\n")
	refused(t, clusterAt(t, rack, "192.0.2.1"), 77, "without running the command; set the login user")
}

func TestFindsSurvivorAmongHundreds(t *testing.T) {
	t.Parallel()
	rack := sshtest.New(t)
	rack.PowerOff("*")
	var members []string
	for i := range 500 {
		members = append(members, fmt.Sprintf(`{"name": "w%d", "address": "2001:db8::%[1]d", "role": "worker"}`, i+2))
	}
	for i := range 3 {
		members = append(members, fmt.Sprintf(`{"name": "cp%d", "address": "192.0.2.%[1]d", "role": "control-plane"}`, i+1))
	}
	rack.Add("w1", "192.0.2.9").Write(layout.Members, `{"content": [`+strings.Join(members, ",")+`]}`)
	rack.Add("cp3", "192.0.2.3")
	c := clusterAt(t, rack, "192.0.2.9")
	connect(t, c, ControlPlane, "cp3")

	later := clusterAt(t, rack)
	later.Cache = c.Cache
	if all := later.candidates(ControlPlane); len(all) != 503 || all[0].Name != "cp3" {
		t.Errorf("the next command knows %d servers, starting with %v", len(all), all[:min(1, len(all))])
	}
}

func TestSharedEndpoint(t *testing.T) {
	rack := sshtest.New(t)
	cp1, cp2 := rack.Add("cp1", "192.0.2.1"), rack.Add("cp2", "192.0.2.2")
	public, key, err := ed25519.GenerateKey(nil)
	must(t, err)
	template := &x509.Certificate{IPAddresses: []net.IP{{198, 51, 100, 1}, {192, 0, 2, 1}, {127, 0, 0, 1}}}
	der, err := x509.CreateCertificate(rand.Reader, template, template, public, key)
	must(t, err)
	api := httptest.NewUnstartedServer(nil)
	api.TLS = &tls.Config{Certificates: []tls.Certificate{{Certificate: [][]byte{der}, PrivateKey: key}}}
	api.StartTLS()
	defer api.Close()
	address := api.Listener.Addr().String()
	fresh := func() *Cluster {
		c := clusterAt(t, rack)
		c.AcceptNew, c.File.Spec.Kubernetes.Endpoint.Address = true, address
		c.File.Spec.Kubernetes.ServiceSubnets = []netip.Prefix{netip.MustParsePrefix("198.51.100.0/24")}
		return c
	}
	cp2.Route("127.0.0.1 198.51.100.1")
	before := rack.Read(rack.KnownHosts)
	connect(t, fresh(), ControlPlane, "cp1") // at the address in its certificate
	if rack.Read(rack.KnownHosts) != before {
		t.Error("a key was recorded for the shared address")
	}
	api.Close()
	cp1.Trust("127.0.0.1")
	refused(t, fresh(), 69, "share this address")
	cp2.Trust("127.0.0.1")
	connect(t, fresh(), ControlPlane, "cp2")
}

func TestAliasBehindJumpHost(t *testing.T) {
	rack := sshtest.New(t)
	rack.Add("bastion", "192.0.2.100")
	server := rack.Add("cp1", "192.0.2.1")
	l, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IP{127, 0, 0, 1}})
	must(t, err)
	defer l.Close()
	go func() {
		conn, err := l.AcceptTCP()
		if err != nil {
			return
		}
		defer conn.Close()
		sshd := exec.CommandContext(t.Context(), server.Command()[0], server.Command()[1:]...)
		sshd.Stdin, sshd.Stdout = conn, conn
		_ = sshd.Run()
	}()
	_, port, _ := net.SplitHostPort(l.Addr().String())
	rack.Configure("first", "HostName 127.0.0.1", "Port "+port, "HostKeyAlias 192.0.2.1", "ProxyJump 192.0.2.100", "User bash", "RequestTTY force", "RemoteCommand tmux")
	c := clusterAt(t, rack)
	c.On = "first"
	connect(t, c, ControlPlane, "cp1")
	if s, _ := c.named("cp1"); s.Via != "first" || !c.isAlias(t.Context(), "first") || c.isAlias(t.Context(), "cp1") {
		t.Errorf("the alias is not remembered or not recognised: %+v", s)
	}
}

func TestOnlyValidHostsReachSSH(t *testing.T) {
	s := server{Name: "-oProxyCommand=x", Via: "$(id)", Hosts: []string{"a b", "a\n", "fe80::1%`id`", "root@cp1", "ssh://cp1", "", "2001:db8::1", "cp_1.example"}}
	if got := s.hosts(); !slices.Equal(got, []string{"2001:db8::1", "cp_1.example"}) {
		t.Errorf("got %q", got)
	}
}

func TestReleasedCache(t *testing.T) {
	path := t.TempDir() + "/members.json"
	data, err := released.All[2].File("member-cache.json")
	must(t, err)
	must(t, os.WriteFile(path, data, 0o600))
	if got := fmt.Sprint(readCache(path)); got != "[{cp1 control-plane first [192.0.2.1]}]" {
		t.Errorf("the cache is read as %s", got)
	}
}

func TestInspectsReleasedServer(t *testing.T) {
	rack := sshtest.New(t)
	must(t, released.All[1].Unpack("w2", rack.Add("w", "192.0.2.1").Root))
	c := clusterAt(t, rack, "192.0.2.1")
	c.File.Spec.ID = "476201e44d687e2411225ef7b37d0d81"
	connect(t, c, AnyServer, "w2")
	if all := c.candidates(ControlPlane); len(all) != 5 || !strings.HasPrefix(all[0].Name, "cp") {
		t.Errorf("learned %v", all)
	}
}
