package link

import (
	"bytes"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/netip"
	"net/url"

	"github.com/mustermetal/muster/pkg/input"
	"github.com/mustermetal/muster/pkg/name"
	"github.com/mustermetal/muster/pkg/plan"
)

var (
	// ErrNoPlan means that the agent has not written the plan yet. Retrying helps.
	ErrNoPlan = errors.New("the link plan does not exist yet")
	// ErrPlan means that the plan cannot work. Only another plan helps.
	ErrPlan = errors.New("invalid link plan")
)

// ReadPlan reads and validates the plan file. Errors are ErrNoPlan or ErrPlan.
func ReadPlan(file string) (plan.Link, error) {
	b, err := input.ReadState(file)
	if errors.Is(err, fs.ErrNotExist) {
		return plan.Link{}, fmt.Errorf("%w: %s; the agent writes it when this server can hold an address", ErrNoPlan, file)
	}
	if err != nil {
		return plan.Link{}, fmt.Errorf("%w: %w", ErrPlan, err)
	}
	p, err := parsePlan(b)
	if err != nil {
		return plan.Link{}, fmt.Errorf("%w: %s: %w", ErrPlan, file, err)
	}
	return p, nil
}

// MarshalPlan sets the version of p and returns the content of its plan file, or ErrPlan if
// ReadPlan would reject it.
func MarshalPlan(p plan.Link) ([]byte, error) {
	p.Version = plan.LinkVersion
	if err := checkPlan(p); err != nil {
		return nil, fmt.Errorf("%w: %w", ErrPlan, err)
	}
	b, err := json.MarshalIndent(p, "", "  ")
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrPlan, err)
	}
	return append(b, '\n'), nil
}

func parsePlan(b []byte) (plan.Link, error) {
	var p plan.Link
	d := json.NewDecoder(bytes.NewReader(b))
	d.DisallowUnknownFields()
	if err := d.Decode(&p); err != nil {
		return p, err
	}
	if _, err := d.Token(); !errors.Is(err, io.EOF) {
		return p, errors.New("more than one JSON value")
	}
	return p, checkPlan(p)
}

func checkPlan(p plan.Link) error {
	errs := []error{name.CheckInstance(p.Instance)}
	need := func(ok bool, format string, args ...any) {
		if !ok {
			errs = append(errs, fmt.Errorf(format, args...))
		}
	}
	need(p.Version == plan.LinkVersion, "version %d, expected %d", p.Version, plan.LinkVersion)
	err := name.CheckNode(p.Node)
	need(err == nil, "node %q %v", p.Node, err)
	id, err := hex.DecodeString(p.Cluster)
	need(err == nil && len(id) == 16, "cluster %q, expected 32 hex digits", p.Cluster)
	need(p.Port != 0, "port is 0, expected the UDP port for beats")
	for _, a := range p.ElasticIPs {
		need(plain(a), "Elastic IP %q, expected an IPv4 or IPv6 address", a)
	}
	need(isURL("https", p.HealthURL) || p.HealthURL == "" && len(p.ElasticIPs) == 0, "healthURL %q, expected https://ADDRESS:PORT/readyz", p.HealthURL)
	need(isURL("https", p.ServiceURL) || p.ServiceURL == "" && len(p.Services) == 0, "serviceURL %q, expected https://ADDRESS:PORT/readyz", p.ServiceURL)
	need(p.HealthCA != "" || p.HealthURL == "" && p.ServiceURL == "", "healthCA is empty, expected the path of the cluster CA")
	for _, s := range p.Services {
		need(s.Prefix.IsSingleIP() && plain(s.Prefix.Addr()), "Service address %q, expected a /32 or /128", s.Prefix)
		need(isURL("http", s.HealthURL) || s.HealthURL == "", "healthURL %q for the Service at %s, expected http://ADDRESS:PORT/", s.HealthURL, s.Prefix)
	}
	return errors.Join(errs...)
}

// plain reports whether a is in the form that packets carry.
func plain(a netip.Addr) bool { return a.IsValid() && a.Zone() == "" && !a.Is4In6() }

func isURL(scheme, address string) bool {
	u, err := url.Parse(address)
	return err == nil && u.Scheme == scheme && u.Host != ""
}
