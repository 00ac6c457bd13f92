package remote

import (
	"cmp"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/input"
	"github.com/mustermetal/muster/pkg/member"
)

// server is a candidate for a connection.
type server struct {
	Name  string      `json:"name,omitempty"`
	Role  member.Role `json:"role,omitempty"`
	Via   string      `json:"via,omitempty"` // the host that last led to it
	Hosts []string    `json:"hosts,omitempty"`
}

// hosts returns the valid destinations for ssh, in the order in which to try them.
func (s server) hosts() []string {
	return validHosts(slices.Concat([]string{s.Via}, s.Hosts, []string{s.Name}))
}

func validHosts(all []string) (hosts []string) {
	for _, host := range all {
		if IsHost(host) && !slices.Contains(hosts, host) {
			hosts = append(hosts, host)
		}
	}
	return hosts
}

// merge joins the entries that describe the same server. Earlier entries take precedence.
func merge(lists ...[]server) (out []server) {
	index := map[string]int{}
	for _, s := range slices.Concat(lists...) {
		hosts, at := s.hosts(), len(out)
		if len(hosts) == 0 {
			continue
		}
		for _, host := range hosts {
			if i, ok := index[host]; ok && (s.Name == "" || out[i].Name == "" || out[i].Name == s.Name) {
				at = i
			}
		}
		if at == len(out) {
			out = append(out, server{})
		}
		was := out[at]
		out[at] = server{cmp.Or(was.Name, s.Name), cmp.Or(was.Role, s.Role), cmp.Or(was.Via, s.Via), validHosts(slices.Concat(was.Hosts, s.Hosts))}
		for _, host := range hosts {
			index[host] = at
		}
	}
	return out
}

// listed returns the servers in the cluster file.
func listed(spec cluster.Spec) (out []server) {
	for _, static := range spec.Static {
		s := server{Name: strings.ToLower(cmp.Or(static.Hostname, static.Match.Hostname)), Hosts: []string{static.Match.Address}}
		for _, a := range static.Addresses {
			s.Hosts = append(s.Hosts, a.Address.Addr().String())
		}
		out = append(out, s)
	}
	for _, d := range spec.Discovery {
		for _, a := range d.Static {
			out = append(out, server{Hosts: []string{a.String()}})
		}
	}
	return out
}

// endpoint returns the host of the API endpoint, if it exists outside the cluster, and whether it
// can lead to different servers.
func endpoint(spec cluster.Spec) (host string, shared bool) {
	host, _, ok := spec.Kubernetes.Endpoint.HostPort()
	if !ok || spec.Kubernetes.Endpoint.Local {
		return "", false
	}
	return host, !slices.ContainsFunc(listed(spec), func(s server) bool { return slices.Contains(s.Hosts, host) })
}

const lookupTimeout = 3 * time.Second

// behindEndpoint reads a control plane's own addresses from its API server's certificate.
func behindEndpoint(ctx context.Context, spec cluster.Spec) (out []server) {
	host, shared := endpoint(spec)
	if !shared {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	var addresses []net.IP
	dialer := tls.Dialer{Config: &tls.Config{
		InsecureSkipVerify: true, //nolint:gosec // the addresses are only hints; ssh authenticates the server
		VerifyConnection: func(state tls.ConnectionState) error {
			addresses = state.PeerCertificates[0].IPAddresses
			return nil
		},
	}}
	conn, err := dialer.DialContext(ctx, "tcp", spec.Kubernetes.Endpoint.Address)
	if err != nil {
		return nil
	}
	defer conn.Close()
	for _, ip := range addresses[:min(len(addresses), 8)] {
		a, _ := netip.ParseAddr(ip.String()) // an invalid address is not global
		isService := slices.ContainsFunc(spec.Kubernetes.ServiceSubnets, func(p netip.Prefix) bool { return p.Contains(a) })
		if a.IsGlobalUnicast() && !isService && a.String() != host && !slices.Contains(spec.Kubernetes.CertSANs, a.String()) {
			out = append(out, server{Role: member.ControlPlane, Hosts: []string{a.String()}})
		}
	}
	return out
}

// inDNS resolves the names in spec.discovery. They often resolve only inside the rack, so errors are ignored.
func inDNS(ctx context.Context, spec cluster.Spec) (out []server) {
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	for _, d := range spec.Discovery {
		var hosts []string
		if strings.HasPrefix(d.DNS, "_") {
			_, records, _ := net.DefaultResolver.LookupSRV(ctx, "", "", d.DNS)
			for _, r := range records {
				hosts = append(hosts, strings.TrimSuffix(r.Target, "."))
			}
		} else if d.DNS != "" {
			hosts, _ = net.DefaultResolver.LookupHost(ctx, d.DNS)
		}
		for _, host := range hosts {
			out = append(out, server{Hosts: []string{host}})
		}
	}
	return out
}

// cacheFile holds the members seen last, the most recently used first.
type cacheFile struct {
	Version int      `json:"version"`
	Servers []server `json:"servers"`
}

// readCache treats a missing or damaged cache as empty.
func readCache(path string) []server {
	var file cacheFile
	if data, err := input.ReadFile(path, maxOutput); err != nil || json.Unmarshal(data, &file) != nil || file.Version != 1 {
		return nil
	}
	return file.Servers
}

// writeCache ignores errors, so that commands work with a read-only home directory.
func writeCache(path string, servers []server) {
	if path == "" || os.MkdirAll(filepath.Dir(path), 0o700) != nil {
		return
	}
	f, err := os.CreateTemp(filepath.Dir(path), ".members-*")
	if err != nil {
		return
	}
	if errors.Join(json.NewEncoder(f).Encode(cacheFile{1, servers}), f.Close()) != nil || os.Rename(f.Name(), path) != nil {
		_ = os.Remove(f.Name())
	}
}
