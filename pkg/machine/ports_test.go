package machine

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"io"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/mustermetal/muster/pkg/agent"
	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/durable"
	"github.com/mustermetal/muster/pkg/identity"
	"github.com/mustermetal/muster/pkg/machine/internal/keys"
	"github.com/mustermetal/muster/pkg/member"
	"github.com/mustermetal/muster/pkg/revocation"
	"github.com/mustermetal/muster/pkg/rpc"
)

const trustSpec = "5b0c0000000000000000000000000001"

var loopback = netip.MustParseAddr("127.0.0.1")

// id is a hex id of 32 digits.
func id(digit string) string { return strings.Repeat(digit, 32) }

// trustAt opens a server's keys as connect does; dir is its disk.
func trustAt(t *testing.T, dir, spec, inst string) *keys.Store {
	t.Helper()
	secret, err := cluster.NewSecret(bytes.NewReader(bytes.Repeat([]byte{7}, 64)))
	if err != nil {
		t.Fatal(err)
	}
	secrets, err := keys.Derive(cluster.Cluster{Secret: secret, Spec: cluster.Spec{ID: spec}})
	if err != nil {
		t.Fatal(err)
	}
	opened, err := keys.New(keys.Deps{Dir: dir, SpecID: spec, Secrets: secrets, Self: identity.Subject{Inst: inst, HW: id("b"), Name: "n", IPs: []netip.Addr{loopback}}})
	if err != nil {
		t.Fatal(err)
	}
	return opened
}

// leading is a server that made its agent CA and leads with it.
func leading(t *testing.T, dir, inst string) (*keys.Store, string) {
	t.Helper()
	leader := trustAt(t, dir, trustSpec, inst)
	pin, err := leader.EnsureAgentCA()
	if err != nil {
		t.Fatal(err)
	}
	if err := leader.Lead(pin); err != nil {
		t.Fatal(err)
	}
	enrolSelf(t, leader, leader, inst, pin)
	return leader, pin
}

func enrolSelf(t *testing.T, signer, joiner *keys.Store, inst, pin string) {
	t.Helper()
	csr, err := joiner.CSR()
	if err != nil {
		t.Fatal(err)
	}
	e, err := signer.Sign(agent.Caller{Inst: inst, HW: id("b"), Address: loopback}, csr)
	if err != nil {
		t.Fatal(err)
	}
	if err := joiner.Install(e, pin); err != nil {
		t.Fatal(err)
	}
}

// answering signs with a trust, as the flow does.
type answering struct {
	rpc.Serving
	trust *keys.Store
	from  agent.Caller
}

func (a *answering) Fence(context.Context, agent.Caller, []byte) ([][]byte, error) { return nil, nil }

func (a *answering) Status(context.Context) member.Status {
	return member.Status{Member: member.Member{Name: "cp1"}}
}

func (a *answering) Enrol(_ context.Context, from agent.Caller, r agent.EnrolRequest) (agent.Enrolment, error) {
	a.from = from
	return a.trust.Sign(from, r.CSR)
}

func (a *answering) Standing(context.Context, agent.Caller) (agent.Standing, error) {
	return agent.Standing{}, nil
}

func (a *answering) Members(context.Context) ([]member.Member, error) {
	return []member.Member{{Name: "cp1"}}, nil
}

// TestEnrolment: over both real ports, a server without an agent certificate gets
// one by its secret alone, and from then on reaches the agent port.
func TestEnrolment(t *testing.T) {
	leader, pin := leading(t, t.TempDir(), id("a"))
	joiner := trustAt(t, t.TempDir(), trustSpec, id("c"))
	answers := &answering{trust: leader}
	listen := func() (net.Listener, uint16) {
		l, err := rpc.Listen(t.Context(), netip.AddrPortFrom(loopback, 0), "agents")
		if err != nil {
			t.Fatal(err)
		}
		return l, l.Addr().(*net.TCPAddr).AddrPort().Port()
	}
	enrolment, enrolmentPort := listen()
	agents, agentPort := listen()
	log := slog.New(slog.DiscardHandler)
	go func() {
		_ = rpc.Serve(t.Context(), enrolment, leader.Enrolment().ServerConfig(), rpc.EnrolmentHandler(answers, keys.Identify), log)
	}()
	go func() {
		_ = rpc.Serve(t.Context(), agents, leader.AgentServerConfig(), rpc.AgentHandler(answers, keys.Identify), log)
	}()
	peer := agent.Peer{Inst: id("a"), Address: loopback}
	calls := calls{
		enrolment: rpc.NewClient(enrolmentPort, joiner.Enrolment().ClientConfig, keys.Identify),
		Client:    rpc.NewClient(agentPort, joiner.AgentClientConfig, keys.Identify),
		trust:     joiner,
	}

	if _, err := calls.Members(t.Context(), peer); err == nil {
		t.Error("the agent port answered a server that has not enrolled")
	}
	if s, err := calls.Status(t.Context(), peer); err != nil || s.Name != "cp1" {
		t.Errorf("status before enrolling: %+v, %v", s, err)
	}
	csr, err := joiner.CSR()
	if err != nil {
		t.Fatal(err)
	}
	e, err := calls.Enrol(t.Context(), peer, agent.EnrolRequest{CSR: csr})
	if err != nil {
		t.Fatal(err)
	}
	if answers.from.Inst != id("c") || answers.from.HW != id("b") {
		t.Errorf("the signer was asked by %+v", answers.from)
	}
	if err := joiner.Install(e, pin); err != nil {
		t.Fatal(err)
	}
	if _, err := calls.Members(t.Context(), peer); err != nil {
		t.Errorf("the agent port refuses an enrolled server: %v", err)
	}
	if joiner.CanSign() {
		t.Error("a server that only enrolled can sign")
	}
	// Another cluster's agents, with an agent CA of their own, are kept out.
	stranger, _ := leading(t, t.TempDir(), id("d"))
	other := rpc.NewClient(agentPort, stranger.AgentClientConfig, keys.Identify)
	if _, err := other.Members(t.Context(), peer); err == nil {
		t.Error("the agent port answered an agent of another CA")
	}
}

// revoke writes the file as the directory's process does.
func revoke(t *testing.T, path, inst string) {
	t.Helper()
	data, err := revocation.Marshal([]member.Revoked{{Inst: inst, HW: id("b"), Name: "n", Address: loopback}})
	if err == nil {
		err = durable.WriteFile(path, data, 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
}

// TestAgentPortRefusesRevoked: from the moment that the file names an instance,
// its live connections end, its requests are refused with a sentence, and it is
// not called.
func TestAgentPortRefusesRevoked(t *testing.T) {
	c := cluster.Cluster{Spec: cluster.Spec{ID: trustSpec, Ports: freePorts(t)}}
	var err error
	if c.Secret, err = cluster.NewSecret(bytes.NewReader(bytes.Repeat([]byte{7}, 64))); err != nil {
		t.Fatal(err)
	}
	one, two := connectAt(t, c, "127.0.0.2", id("1")), connectAt(t, c, "127.0.0.3", id("2"))
	pin, err := one.trust.EnsureAgentCA()
	if err == nil {
		err = one.trust.Lead(pin)
	}
	if err != nil {
		t.Fatal(err)
	}
	enrolSelf(t, one.trust, one.trust, id("1"), pin)
	enrolSelf(t, one.trust, two.trust, id("2"), pin)
	ask := func(from, to connected) error {
		_, err := from.fabric.Calls.(calls).Client.Status(t.Context(), agent.Peer{Inst: to.inst, Address: to.at})
		return err
	}
	for _, pair := range [][2]connected{{one, two}, {two, one}} {
		if err := ask(pair[0], pair[1]); err != nil {
			t.Fatalf("before: %v", err)
		}
	}
	live, err := tls.Dial("tcp", netip.AddrPortFrom(one.at, c.Spec.Ports.Agents).String(), two.trust.AgentClientConfig(id("1")))
	if err != nil {
		t.Fatal(err)
	}
	defer live.Close()
	request := "GET /v1/status HTTP/1.1\r\nHost: x\r\n\r\n"
	if _, err := live.Write([]byte(request)); err != nil {
		t.Fatal(err)
	}
	if _, err := live.Read(make([]byte, 4096)); err != nil {
		t.Fatal(err)
	}

	revoke(t, one.revoked, id("2"))
	began := time.Now()
	if err := live.SetReadDeadline(began.Add(10 * time.Second)); err != nil {
		t.Fatal(err)
	}
	if _, err := io.Copy(io.Discard, live); errors.Is(err, os.ErrDeadlineExceeded) {
		t.Fatal("a live connection of a revoked instance goes on")
	}
	took := time.Since(began)
	t.Logf("cut %s after the file was written", took.Round(time.Millisecond))
	if took > keys.RevocationPollInterval+time.Second {
		t.Errorf("cut after %s, the file is looked at every %s", took, keys.RevocationPollInterval)
	}
	if err := ask(two, one); !errors.Is(err, agent.ErrRefused) || !strings.Contains(err.Error(), "was removed from this cluster") {
		t.Errorf("its next request: %v, want the sentence", err)
	}
	// Its own call's connection is closed right after those of callers.
	for err = ask(one, two); err == nil && time.Since(began) < 10*time.Second; {
		err = ask(one, two)
	}
	if err == nil || !strings.Contains(err.Error(), "was removed from this cluster") {
		t.Errorf("it is called: %v, want that it is not", err)
	}
}
