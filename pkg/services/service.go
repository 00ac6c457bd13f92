// Package services decides about Services of type LoadBalancer: which are muster's, and
// which addresses they get. Its functions take what was read from Kubernetes and the
// clock's time, and touch nothing.
//
// Floor 1. For muster's own programs.
package services

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/netip"
	"regexp"
	"time"
)

// LoadBalancerClass is the spec.loadBalancerClass of Services that only muster serves.
const LoadBalancerClass = "muster.dev/load-balancer"

// Class is the earlier name of LoadBalancerClass. Both select every kind of pool.
const Class = "muster.dev/bgp"

// Service is what muster reads of a Service of type LoadBalancer.
type Service struct {
	Namespace, Name, UID, Version string
	Created                       time.Time
	Class                         string // spec.loadBalancerClass
	Families                      []int  // 4 and 6 in the order of spec.ipFamilies
	FamilyPolicy                  string
	Local                         bool   // externalTrafficPolicy: Local
	HealthPort                    uint16 // spec.healthCheckNodePort
	Ports                         []Port
	Selector                      map[string]string
	Wanted                        string            // spec.loadBalancerIP
	Annotations                   map[string]string // only those that are meant for a load balancer
	Addresses                     []netip.Addr      // status.loadBalancer.ingress
	Writer                        string            // who wrote Addresses, by metadata.managedFields
	Deleting                      bool
	Conditions                    []Condition
	NodePool                      NodePool // zero unless Addresses are the nodes' own
	Affinity                      bool     // sessionAffinity: ClientIP
}

// Port is one at which a Service answers.
type Port struct {
	Protocol string // TCP, UDP or SCTP
	Number   uint16
}

// String is how people name a Service: NAMESPACE/NAME.
func (s *Service) String() string { return s.Namespace + "/" + s.Name }

// Ours says whether muster serves the Service. Without a class it is anybody's, so where
// another controller assigns addresses too, muster takes only those of its own class.
func (s *Service) Ours(onlyOwn bool) bool {
	return s.Class == LoadBalancerClass || s.Class == Class || s.Class == "" && !onlyOwn
}

// objectName is what a Service or a namespace can be called, in every release of
// Kubernetes.
var objectName = regexp.MustCompile(`^[a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?$`)

// identifier is what a UID and a resource version can be.
var identifier = regexp.MustCompile(`^[-a-zA-Z0-9]{1,128}$`)

// object is a Service as Kubernetes writes it.
type object struct {
	Metadata struct {
		Namespace         string            `json:"namespace"`
		Name              string            `json:"name"`
		UID               string            `json:"uid"`
		ResourceVersion   string            `json:"resourceVersion"`
		CreationTimestamp time.Time         `json:"creationTimestamp"`
		DeletionTimestamp *time.Time        `json:"deletionTimestamp"`
		Annotations       map[string]string `json:"annotations"`
		ManagedFields     []managed         `json:"managedFields"`
	} `json:"metadata"`
	Spec struct {
		LoadBalancerClass     string            `json:"loadBalancerClass"`
		LoadBalancerIP        string            `json:"loadBalancerIP"`
		IPFamilies            []string          `json:"ipFamilies"`
		IPFamilyPolicy        string            `json:"ipFamilyPolicy"`
		ExternalTrafficPolicy string            `json:"externalTrafficPolicy"`
		SessionAffinity       string            `json:"sessionAffinity"`
		HealthCheckNodePort   uint16            `json:"healthCheckNodePort"`
		Selector              map[string]string `json:"selector"`
		Ports                 []struct {
			Protocol string `json:"protocol"`
			Port     uint16 `json:"port"`
		} `json:"ports"`
	} `json:"spec"`
	Status struct {
		LoadBalancer struct {
			Ingress []struct {
				IP string `json:"ip"`
			} `json:"ingress"`
		} `json:"loadBalancer"`
		Conditions []Condition `json:"conditions"`
	} `json:"status"`
}

// managed says which fields somebody wrote last.
type managed struct {
	Manager  string `json:"manager"`
	FieldsV1 struct {
		Status struct {
			LoadBalancer struct {
				Ingress json.RawMessage `json:"f:ingress"`
			} `json:"f:loadBalancer"`
		} `json:"f:status"`
	} `json:"fieldsV1"`
}

// UnmarshalJSON reads the object of Kubernetes. An object that no API server can hold is
// an error; a status that another controller filled with something else than addresses is
// read without it.
func (s *Service) UnmarshalJSON(b []byte) error {
	var o object
	if err := json.Unmarshal(b, &o); err != nil {
		return fmt.Errorf("reading a Service: %w", err)
	}
	m, spec := o.Metadata, o.Spec
	if !objectName.MatchString(m.Namespace) || !objectName.MatchString(m.Name) {
		return fmt.Errorf("reading a Service: invalid name %.80q or namespace %.80q", m.Name, m.Namespace)
	}
	if !identifier.MatchString(m.UID) || !identifier.MatchString(m.ResourceVersion) {
		return fmt.Errorf("reading Service %s/%s: invalid uid %.80q or resourceVersion %.80q", m.Namespace, m.Name, m.UID, m.ResourceVersion)
	}
	*s = Service{
		Namespace: m.Namespace, Name: m.Name, UID: m.UID, Version: m.ResourceVersion,
		Created: m.CreationTimestamp, Deleting: m.DeletionTimestamp != nil,
		Class: spec.LoadBalancerClass, FamilyPolicy: spec.IPFamilyPolicy, Wanted: spec.LoadBalancerIP,
		Local: spec.ExternalTrafficPolicy == "Local", HealthPort: spec.HealthCheckNodePort, Selector: spec.Selector,
		Conditions: o.Status.Conditions, NodePool: nodePoolIn(o.Status.Conditions), Affinity: spec.SessionAffinity == "ClientIP",
	}
	for _, family := range spec.IPFamilies {
		switch family {
		case "IPv4":
			s.Families = append(s.Families, 4)
		case "IPv6":
			s.Families = append(s.Families, 6)
		default:
			return fmt.Errorf("reading Service %s: %.80q in ipFamilies is neither IPv4 nor IPv6", s, family)
		}
	}
	for _, p := range spec.Ports {
		if p.Protocol == "" {
			p.Protocol = "TCP"
		}
		s.Ports = append(s.Ports, Port{p.Protocol, p.Port})
	}
	for key, value := range m.Annotations {
		if known(key) || suspect(key) {
			if s.Annotations == nil {
				s.Annotations = map[string]string{}
			}
			s.Annotations[key] = value
		}
	}
	for _, m := range m.ManagedFields {
		if m.FieldsV1.Status.LoadBalancer.Ingress != nil {
			s.Writer = m.Manager
		}
	}
	for _, entry := range o.Status.LoadBalancer.Ingress {
		if a, err := parseAddress(entry.IP); err == nil {
			s.Addresses = append(s.Addresses, a)
		}
	}
	return nil
}

// parseAddress reads an address that a router can route to.
func parseAddress(text string) (netip.Addr, error) {
	a, err := netip.ParseAddr(text)
	if err == nil && (a.Zone() != "" || a.Is4In6()) {
		err = errors.New("zones and IPv4-mapped IPv6 addresses are not allowed")
	}
	return a, err
}
