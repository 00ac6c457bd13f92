package userdata

import (
	"fmt"
	"strings"

	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/member"
)

// Server is whom user-data is for. The zero value is every server: that is the
// default, and where the platform's metadata tell servers apart there is no need
// for more.
type Server struct {
	Name string      // its hostname
	Role member.Role // what it may become; empty: as spec.servers.eligible says
}

// Of is the cluster as this server's user-data carries it. Two things may differ
// from server to server: spec.servers.eligible, by the role, and spec.static,
// of which a server needs its own entry only. Neither is part of what the servers
// vote by, so servers with any of these count each other's votes.
func (s Server) Of(c cluster.Cluster) (cluster.Cluster, error) {
	switch s.Role {
	case member.NoRole:
	case member.ControlPlane:
		c.Spec.Servers.Eligible = cluster.Eligible{All: true}
	case member.Worker:
		c.Spec.Servers.Eligible = cluster.Eligible{None: true}
	default:
		return c, fmt.Errorf("unknown role %q, expected %s or %s", s.Role, member.ControlPlane, member.Worker)
	}
	if s.Name == "" || c.Spec.Platform != cluster.PlatformStatic {
		return c, nil
	}
	isOther := func(d cluster.StaticServer) bool { return !d.Match.All && !strings.EqualFold(d.Hostname, s.Name) }
	var own []cluster.StaticServer
	found := false
	for _, d := range c.Spec.Static {
		if !isOther(d) {
			own = append(own, d)
			found = found || !d.Match.All
		}
	}
	if !found {
		return c, fmt.Errorf("spec.static has no server with hostname %q", s.Name)
	}
	if !needsOthers(c.Spec) {
		c.Spec.Static = own
	}
	return c, nil
}

// needsOthers reports whether a server needs the other servers' entries in spec.static.
func needsOthers(spec cluster.Spec) bool {
	if spec.Network.PublicNodes() {
		// The firewall follows the members, but NO_PROXY has no shared subnet that covers them.
		return len(spec.ProxyEnv()) > 0
	}
	// The firewall admits private ranges (RFC 1918, RFC 4193) anyway, and others from spec.static.
	for _, s := range spec.Static {
		for _, a := range s.Addresses {
			if !a.Public && !a.Address.Addr().IsPrivate() {
				return true
			}
		}
	}
	return false
}
