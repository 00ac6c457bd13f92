// Package localendpoint has the decisions and formats behind `kubernetes.endpoint: {local: true}`:
// the entries in /etc/hosts, and the order in which a worker's balancer tries the control planes.
// It does no I/O.
package localendpoint

import (
	"encoding/json"
	"fmt"
	"net/netip"
	"regexp"
	"slices"
)

const (
	// Version is the version of the plan file.
	Version = 1
	// MaxControlPlanes limits the length of Plan.ControlPlanes.
	MaxControlPlanes = 64
)

// Plan describes where the cluster-local name leads on one server.
type Plan struct {
	Version int    `json:"version"`
	Name    string `json:"name"`
	// Loopback has the address family of the control planes. Resolvers sort addresses (RFC 6724),
	// and would put 127.0.0.1 after global IPv6 addresses.
	Loopback      netip.Addr   `json:"loopback"`
	ControlPlanes []netip.Addr `json:"controlPlanes"`
}

// NewPlan returns the plan for the server with the given node address.
func NewPlan(name string, node netip.Addr, controlPlanes []netip.Addr) Plan {
	loopback := netip.AddrFrom4([4]byte{127, 0, 0, 1})
	if node.Is6() {
		loopback = netip.IPv6Loopback()
	}
	return Plan{Version: Version, Name: name, Loopback: loopback, ControlPlanes: controlPlanes}
}

// Usable reports whether a can be the address of a control plane. A loopback address would make the
// balancer connect to itself.
func Usable(a netip.Addr) bool { return a.IsGlobalUnicast() && a.Zone() == "" }

var hostName = regexp.MustCompile(`^[a-z0-9-]+(\.[a-z0-9-]+)+$`)

// Marshal returns the content of the plan file.
func (p Plan) Marshal() ([]byte, error) {
	if err := p.validate(); err != nil {
		return nil, err
	}
	data, err := json.Marshal(p)
	return append(data, '\n'), err
}

// ParsePlan parses and validates the content of a plan file.
func ParsePlan(data []byte) (Plan, error) {
	var p Plan
	err := json.Unmarshal(data, &p)
	if err == nil {
		err = p.validate()
	}
	if err != nil {
		return Plan{}, err
	}
	return p, nil
}

func (p Plan) validate() error {
	switch {
	case p.Version != Version:
		return fmt.Errorf("unsupported version %d, expected %d", p.Version, Version)
	case !hostName.MatchString(p.Name):
		return fmt.Errorf("invalid name %.260q", p.Name)
	case !p.Loopback.IsLoopback():
		return fmt.Errorf("%q is not a loopback address", p.Loopback)
	case len(p.ControlPlanes) > MaxControlPlanes:
		return fmt.Errorf("%d control planes are listed, the limit is %d", len(p.ControlPlanes), MaxControlPlanes)
	}
	if i := slices.IndexFunc(p.ControlPlanes, func(a netip.Addr) bool { return !Usable(a) }); i >= 0 {
		return fmt.Errorf("invalid control plane address %q", p.ControlPlanes[i])
	}
	return nil
}
