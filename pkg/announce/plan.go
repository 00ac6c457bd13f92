package announce

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/netip"
	"net/url"

	"github.com/mustermetal/muster/pkg/input"
	"github.com/mustermetal/muster/pkg/plan"
)

// Errors that tell apart what a restart of the unit can help.
var (
	// ErrNoPlan: the agent has not written the plan yet; trying again helps.
	ErrNoPlan = errors.New("the speaker plan does not exist yet")
	// ErrPlan: the plan cannot work; only another plan helps.
	ErrPlan = errors.New("invalid speaker plan")
)

// maxPassword is TCP_MD5SIG_MAXKEYLEN (uapi/linux/tcp.h).
const maxPassword = 80

// ReadPlan reads and checks the plan file. Errors are ErrNoPlan or ErrPlan; no
// error holds a password.
func ReadPlan(file string) (plan.Announcement, error) {
	b, err := input.ReadState(file)
	if errors.Is(err, fs.ErrNotExist) {
		return plan.Announcement{}, fmt.Errorf("%w: %s; the agent writes it when there is an address to announce", ErrNoPlan, file)
	}
	if err != nil {
		return plan.Announcement{}, fmt.Errorf("%w: %w", ErrPlan, err)
	}
	p, err := parsePlan(b)
	if err != nil {
		return plan.Announcement{}, fmt.Errorf("%w: %s: %w", ErrPlan, file, err)
	}
	return p, nil
}

// MarshalPlan returns the content of the plan file for p, or ErrPlan when a
// speaker would refuse it. It holds passwords: write it 0600. The version is the
// first that has what is in p.
func MarshalPlan(p plan.Announcement) ([]byte, error) {
	switch p.Version = plan.AnnouncementVersion; {
	case p.HasAffinity():
		p.Version = plan.AffinityVersion
	case forServices(p):
		p.Version = plan.ServicesVersion
	}
	if err := check(p); err != nil {
		return nil, fmt.Errorf("%w: %w", ErrPlan, err)
	}
	b, err := json.MarshalIndent(p, "", "  ")
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrPlan, err)
	}
	return append(b, '\n'), nil
}

func parsePlan(b []byte) (plan.Announcement, error) {
	var p plan.Announcement
	d := json.NewDecoder(bytes.NewReader(b))
	d.DisallowUnknownFields()
	if err := d.Decode(&p); err != nil {
		return p, err
	}
	if _, err := d.Token(); !errors.Is(err, io.EOF) {
		return p, errors.New("more than one JSON value")
	}
	return p, check(p)
}

// forServices says whether p has anything that version 1 lacks.
func forServices(p plan.Announcement) bool {
	return len(p.Services) > 0 || p.MaxPrefixes != 0 || p.ServiceURL != ""
}

func check(p plan.Announcement) error {
	var errs []error
	bad := func(ok bool, format string, args ...any) {
		if !ok {
			errs = append(errs, fmt.Errorf(format, args...))
		}
	}
	bad(p.Version >= plan.AnnouncementVersion && p.Version <= plan.AffinityVersion,
		"version %d, expected %d to %d", p.Version, plan.AnnouncementVersion, plan.AffinityVersion)
	bad(p.Version >= plan.AffinityVersion || !p.HasAffinity(), "affinity is set in a version %d plan, but requires version %d", p.Version, plan.AffinityVersion)
	bad(p.Version != plan.AnnouncementVersion || !forServices(p), "services, maxPrefixes or serviceURL is set in a version %d plan, but requires version %d", p.Version, plan.ServicesVersion)
	bad(p.RouterID.Is4() && !p.RouterID.IsUnspecified(), "routerID %q, expected an IPv4 address", p.RouterID)
	bad(p.AS != 0, `field "as" is 0, expected this server's AS number`)
	bad(len(p.Peers) > 0, "no peers: the metadata has no bgp_neighbors entry for any of this server's addresses")
	seen := map[netip.Addr]bool{}
	for _, peer := range p.Peers {
		bad(peer.Address.IsValid() && peer.Source.IsValid() && peer.Address.Is4() == peer.Source.Is4(),
			"peer %q with source %q, expected two addresses of one family", peer.Address, peer.Source)
		bad(peer.AS != 0, "peer %q has AS number 0, expected the router's AS number", peer.Address)
		bad(len(peer.Password) <= maxPassword, "the password for peer %q has %d bytes, but TCP MD5 allows at most %d", peer.Address, len(peer.Password), maxPassword)
		bad(!seen[peer.Address], "peer %q is listed twice", peer.Address)
		seen[peer.Address] = true
	}
	for _, prefix := range p.Prefixes {
		bad(prefix.IsSingleIP(), "prefix %q, expected a /32 or /128", prefix)
	}
	bad(p.MaxPrefixes >= 0, "maxPrefixes %d, expected a number, or 0 for no limit", p.MaxPrefixes)
	// A worker has no API server, and no Elastic IPs that would need one.
	bad(is("https", p.HealthURL) || p.HealthURL == "" && p.Version != plan.AnnouncementVersion && len(p.Prefixes) == 0,
		"healthURL %q, expected https://ADDRESS:PORT/readyz", p.HealthURL)
	bad(is("https", p.ServiceURL) || p.ServiceURL == "" && len(p.Services) == 0, "serviceURL %q, expected https://ADDRESS:PORT/readyz", p.ServiceURL)
	bad(p.HealthCA != "" || p.HealthURL == "" && p.ServiceURL == "", "healthCA is empty, expected the path of the cluster CA")
	for _, s := range p.Services {
		bad(s.Prefix.IsSingleIP(), "Service address %q, expected a /32 or /128", s.Prefix)
		bad(is("http", s.HealthURL) || s.HealthURL == "", "healthURL %q for the Service at %s, expected http://ADDRESS:PORT/", s.HealthURL, s.Prefix)
	}
	return errors.Join(errs...)
}

func is(scheme, address string) bool {
	u, err := url.Parse(address)
	return err == nil && u.Scheme == scheme && u.Host != ""
}
