package remote

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/netip"
	"os/exec"
	"reflect"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/mustermetal/muster/pkg/cli"
	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/member"
)

// ErrNoSSH means that the ssh program is missing.
var ErrNoSSH = errors.New("ssh was not found in PATH; install the OpenSSH client")

// Cluster finds the servers of one cluster.
type Cluster struct {
	Options
	File     cluster.Cluster
	On       string    // the only server that Connect may use; empty for any
	Cache    string    // the file for the members seen last; empty for none
	Progress io.Writer // is told when a search is slow; may be nil

	terminal sync.Mutex // held while ssh may prompt

	mu      sync.Mutex
	seen    []server
	avoided string
}

// Connect returns a session on the server in On, or on any server that meets the need.
func (c *Cluster) Connect(ctx context.Context, need Need) (*Session, error) {
	return c.ConnectTo(ctx, c.On, need)
}

// ConnectTo is like Connect for a node name, an address or an ssh alias.
func (c *Cluster) ConnectTo(ctx context.Context, on string, need Need) (*Session, error) {
	if _, err := exec.LookPath("ssh"); err != nil {
		return nil, cli.Exit(cli.Unavailable, ErrNoSSH)
	}
	if on == "" {
		return c.search(ctx, need, func() []server { return c.candidates(need) }, behindEndpoint, inDNS)
	}
	if !IsHost(on) {
		return nil, cli.Exit(cli.Data, fmt.Errorf("%q is not a valid server name or address", on))
	}
	only := func(s server) (*Session, error) { return c.search(ctx, need, func() []server { return []server{s} }) }
	if s, ok := c.named(on); ok {
		return only(s)
	}
	session, err := only(server{Hosts: []string{on}})
	if _, notAddress := netip.ParseAddr(on); err == nil || notAddress == nil || cli.CodeOf(err) != cli.Unavailable {
		return session, err
	}
	// It may be the name of a member that this machine has not seen yet.
	other, errOther := c.ConnectTo(ctx, "", AnyServer)
	if errOther != nil {
		return nil, errors.Join(errOther, err)
	}
	if strings.EqualFold(other.Name, on) && need == AnyServer {
		return other, nil
	}
	other.Close()
	if s, ok := c.named(on); ok {
		return only(s)
	}
	return nil, err
}

func (c *Cluster) named(name string) (server, bool) {
	for _, s := range c.candidates(AnyServer) {
		if strings.EqualFold(s.Name, name) {
			return s, true
		}
	}
	return server{}, false
}

// candidates returns all known servers, the most promising first.
func (c *Cluster) candidates(need Need) []server {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.seen == nil {
		c.seen = readCache(c.Cache)
	}
	host, _ := endpoint(c.File.Spec)
	all := merge(c.seen, listed(c.File.Spec))
	all = merge(slices.Insert(all, min(3, len(all)), server{Hosts: []string{host}}))
	rank := func(s server) int {
		switch {
		case s.Name != "" && s.Name == c.avoided:
			return 3
		case s.Role == member.ControlPlane || s.Via != "" && need < ControlPlane:
			return 0
		case s.Role == member.NoRole:
			return 1
		}
		return 2
	}
	slices.SortStableFunc(all, func(a, b server) int { return cmp.Compare(rank(a), rank(b)) })
	return all
}

// Avoid makes later searches try a server last.
func (c *Cluster) Avoid(name string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.avoided = name
}

// Remember replaces the members seen last. It keeps their order, and the hosts that led to them.
func (c *Cluster) Remember(members []member.Member) {
	var current []server
	names := map[string]bool{}
	for _, m := range members {
		if IsHost(m.Name) && m.Address.IsValid() {
			current, names[m.Name] = append(current, server{Name: m.Name, Role: m.Role, Hosts: []string{m.Address.String()}}), true
		}
	}
	c.update(func(seen []server) []server {
		if len(current) <= 1 { // an agent that has just started knows only itself
			return merge(seen, current)
		}
		var kept []server
		for _, s := range seen {
			if names[s.Name] {
				kept = append(kept, server{Name: s.Name, Via: s.Via})
			}
		}
		return merge(kept, current)
	})
}

func (c *Cluster) update(change func([]server) []server) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if next := change(c.seen); !reflect.DeepEqual(next, c.seen) {
		c.seen = next
		writeCache(c.Cache, next)
	}
}

// isShared reports whether a host can lead to different servers.
func (c *Cluster) isShared(host string) bool {
	address, shared := endpoint(c.File.Spec)
	isElastic := func(e cluster.ElasticIP) bool { return e.Address.Addr().String() == host }
	return shared && strings.EqualFold(host, address) || slices.ContainsFunc(c.File.Spec.Network.ElasticIPs, isElastic)
}

// attempt is the result of trying one server.
type attempt struct {
	server  server
	host    string
	session *Session
	err     error
}

// try connects to a server. It tries one host at a time, so that a changed key for one of them is
// not bypassed through another.
func (c *Cluster) try(ctx context.Context, s server, need Need, prompt bool) (result attempt) {
	options, hosts := c.Options, s.hosts()
	if options.Prompt = prompt; prompt {
		c.terminal.Lock()
		defer c.terminal.Unlock()
	}
	if len(hosts) > 1 && IsHost(s.Name) && options.isAlias(ctx, s.Name) {
		hosts = validHosts(append([]string{s.Via, s.Name}, hosts...))
	}
	for _, host := range hosts {
		a := attempt{server: s, host: host}
		if a.session, a.err = options.dial(ctx, host, c.isShared(host)); a.err == nil {
			var f facts
			if f, a.err = c.identify(ctx, a.session, s.Name); a.err == nil {
				if a.err = need.check(f); a.err != nil {
					a.session.Close()
				}
				return a
			}
			a.session.Close()
		}
		if errors.Is(a.err, ErrHostKeyChanged) || ctx.Err() != nil {
			return a
		}
		if result.err == nil || isRefusal(a.err) && !isRefusal(result.err) {
			result = a
		}
	}
	return result
}

// identify checks that a session is on the expected server, and learns the members from it.
func (c *Cluster) identify(ctx context.Context, s *Session, name string) (facts, error) {
	ctx, cancel := context.WithTimeout(ctx, 20*time.Second)
	defer cancel()
	f, err := inspect(ctx, s, c.File.Spec.ID)
	if err != nil {
		return f, err
	}
	c.Remember(f.members)
	if name != "" && f.name != "" && name != f.name {
		return f, fmt.Errorf("this is server %s, not %s", f.name, name)
	}
	s.node, s.Name = f.name, cmp.Or(f.name, s.Name)
	return f, nil
}
