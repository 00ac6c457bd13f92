package cluster

import (
	"fmt"
	"net"
	"slices"
	"strconv"
)

// EndpointServer returns the name or address of the server that an external endpoint points to,
// or "" if the endpoint is not one of the servers in spec.static or spec.discovery. Such an
// endpoint does not fail over.
func (s Spec) EndpointServer() string {
	name, _ := s.endpointServer(s.knownServers())
	return name
}

// endpointServer also returns the server's entry in spec.static, if it has one.
func (s Spec) endpointServer(known knownServers) (string, *knownServer) {
	e := s.Kubernetes.Endpoint
	host, _, ok := e.HostPort()
	if !ok || !e.External {
		return "", nil
	}
	a, isIP := e.Addr()
	if server := known.byAddress[a]; server != nil {
		if server.Hostname == "" {
			return host, server
		}
		return server.name(), server
	}
	for _, server := range known.list {
		if node := nodeName(server.Hostname); !isIP && (node == host || shortName(node) == host || node == shortName(host)) {
			return node, &server
		}
	}
	seed := slices.ContainsFunc(s.Discovery, func(d Discovery) bool { return slices.Contains(d.Static, a) })
	if seed && !known.allAddresses || !isIP && lists(s.Servers.Eligible.List, host) {
		return host, nil
	}
	return "", nil
}

// endpointHost checks an external endpoint that is one of the servers. The problems are warnings,
// because that server's image may run a load balancer.
func (v *validator) endpointHost(known knownServers) {
	const at = "spec.kubernetes.endpoint"
	servers, e := v.Spec.Servers, v.Spec.Kubernetes.Endpoint
	if v.formed || servers.Expect == 1 {
		return // the endpoint cannot be changed later
	}
	host, port, _ := e.HostPort()
	hint := fmt.Sprintf("use "+localEndpoint+", or use an Elastic IP, or use {address: '%s', external: true} with the name of a load balancer for all control planes", net.JoinHostPort("api.example.net", strconv.Itoa(int(port))))
	if servers.ControlPlanes == 1 {
		hint = "remove it; the control plane's own address is then used"
	}
	if a, _ := e.Addr(); a.IsLoopback() || host == "localhost" {
		v.warnf(at, hint, "%s leads each server to itself; servers can only join if their image runs a local load balancer", host)
		return
	}
	name, server := v.Spec.endpointServer(known)
	if name == "" {
		return
	}
	eligible, decided := v.eligibility(known)
	switch {
	case server != nil && decided && !eligible[server.path]:
		v.warnf(at, hint, "points to server %s, which is not eligible as a control plane; unless it runs a load balancer, no server can reach the API server", name)
	case servers.ControlPlanes > 1:
		v.warnf(at, hint, "points to a single server, %s; if that server fails, the API is unreachable despite %d control planes", name, servers.ControlPlanes)
	case decided && len(eligible) > 1, !decided && len(servers.Eligible.List) != 1 && servers.Eligible.Hostname == "" && servers.Eligible.Tag == "":
		v.warnf(at, hint, "points to server %s, but another eligible server may become the control plane, and the API would then be unreachable", name)
	}
}
