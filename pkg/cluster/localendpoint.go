package cluster

import (
	"slices"
	"strings"
)

// localEndpoint checks an endpoint with `local: true`. It replaces the checks for other endpoints.
func (v *validator) localEndpoint() {
	const byDefault = "use {local: true}"
	e := v.Spec.Kubernetes.Endpoint
	host, port, ok := e.HostPort()
	_, isIP := e.Addr()
	labels := strings.Split(host, ".")
	switch {
	case e.External:
		v.errorf(endpointKey+".external", "remove it, or remove "+endpointKey+".local if a load balancer provides the address",
			"cannot be combined with local: muster resolves a local endpoint on each server")
	case !label.MatchString(v.Metadata.Name) && strings.Contains(e.Address, "."+v.Metadata.Name+"."):
		// The default address contains the invalid name, which has its own error.
	case isIP:
		v.errorf(endpointKey, byDefault+", or remove "+endpointKey+".local if the control planes share this address",
			"a local endpoint must be a DNS name for /etc/hosts, but %s is an IP address", host)
	case !ok || len(host) > 253 || len(labels) < 2 || slices.ContainsFunc(labels, func(l string) bool { return !label.MatchString(l) }):
		v.errorf(endpointKey, byDefault+", or set its address to a name such as api.example.internal:6443",
			"%q must be a lower-case DNS name with a domain, followed by :6443", abbreviate(e.Address))
	case labels[0] == "localhost" || labels[len(labels)-1] == "localhost" || v.isServerName(host):
		v.errorf(endpointKey, byDefault, "%s already names a server; muster would replace its entries in /etc/hosts", host)
	case port != apiPort:
		v.errorf(endpointKey, "use {address: '"+host+":6443', local: true}", "invalid port %d: the name leads directly to the API servers, which listen on %d", port, apiPort)
	}
	for i, d := range v.Spec.Discovery {
		if at := index("spec.discovery", i); d.EIP {
			hint := "remove " + at
			if len(v.Spec.Discovery) == 1 {
				hint = "set " + at + ": " + v.unlistedMethod() + ", or list the servers' addresses with the static method"
			}
			v.errorf(at+".eip", hint, "cannot be used with a local endpoint, which resolves only after a server has found the cluster")
		}
	}
}

func (v *validator) isServerName(host string) bool {
	return slices.ContainsFunc(v.Spec.Static, func(s StaticServer) bool { return strings.EqualFold(s.Hostname, host) })
}
