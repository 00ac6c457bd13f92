// Package plan decides what a server shall be: its node, addresses, routes, firewall and
// BGP sessions, from the cluster file and the device. It also has the rules and types
// that the flow shares with the packages that carry them out.
//
// Floor 1, for muster's own programs.
package plan

import (
	"net/netip"

	"github.com/mustermetal/muster/pkg/cluster"
)

// Network is what lo and the routing table shall hold of ours.
type Network struct {
	// Addresses are the Elastic IPs that shall be on lo now, /32 or /128.
	Addresses []netip.Prefix
	Routes    []Route
}

// Route leads to one top-of-rack router through the private gateway.
type Route struct {
	Dst netip.Prefix // the router's address, /32 or /128
	Via netip.Addr   // the private gateway
	Src netip.Addr   // the private address, so that the session comes from it
}

// Announcement is the whole configuration of the BGP speaker. It is written to
// /run/muster/announce.json (0600: it holds MD5 passwords).
type Announcement struct {
	// Version is 1 as long as nothing below the line is there, so that speakers of
	// the first release can read it.
	Version  int            `json:"version"`
	RouterID netip.Addr     `json:"routerID"`
	AS       uint32         `json:"as"`
	Peers    []Peer         `json:"peers"`
	Prefixes []netip.Prefix `json:"prefixes"` // announced only while on lo and healthy
	// HealthURL is the API server's own readiness, on the private address, with
	// the CA that must have signed its certificate. Empty on workers.
	HealthURL string `json:"healthURL"`
	HealthCA  string `json:"healthCA"` // path of a PEM file

	// ---- Version 2 ----

	// Services are addresses of Services that this server may announce, the oldest first.
	Services []ServiceAddress `json:"services,omitempty"`
	// MaxPrefixes is how many a router takes from this server, Elastic IPs included; 0 is no limit.
	MaxPrefixes int `json:"maxPrefixes,omitempty"`
	// ServiceURL answers once Services work on this server: readyz of the API server at
	// the first Service address of the cluster, with a certificate of HealthCA.
	ServiceURL string `json:"serviceURL,omitempty"`
}

// ServiceAddress is one address of a Service of type LoadBalancer.
type ServiceAddress struct {
	Prefix  netip.Prefix `json:"prefix"`            // /32 or /128
	Service string       `json:"service,omitempty"` // NAMESPACE/NAME, for people; several that share the address
	// HealthURL is where kube-proxy says whether a ready pod of the Service is on this
	// server: http, on the private address. Only with externalTrafficPolicy Local.
	HealthURL string `json:"healthURL,omitempty"`
	// Affinity makes routers send all traffic to one server. It needs version 3, and is never set on the link.
	Affinity bool `json:"affinity,omitempty"`
}

// Peer is one BGP session.
type Peer struct {
	Address  netip.Addr     `json:"address"`
	Source   netip.Addr     `json:"source"`
	AS       uint32         `json:"as"`
	Multihop bool           `json:"multihop"`
	Password cluster.Secret `json:"password,omitempty"`
}
