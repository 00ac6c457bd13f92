package machine

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"slices"
	"time"

	"github.com/mustermetal/muster/pkg/announce"
	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/device"
	"github.com/mustermetal/muster/pkg/firewall"
	checks "github.com/mustermetal/muster/pkg/internal/health"
	"github.com/mustermetal/muster/pkg/internal/link"
	"github.com/mustermetal/muster/pkg/layout"
	"github.com/mustermetal/muster/pkg/member"
	"github.com/mustermetal/muster/pkg/network"
	"github.com/mustermetal/muster/pkg/plan"
)

// networkReportVersion is the version of what net status and net plan print with -o json.
const networkReportVersion = 1

// NetworkReport is what net status -o json prints (docs/net.schema.json). net plan prints
// the version and the changes alone.
type NetworkReport struct {
	Version   int              `json:"version"`
	Desired   *networkDesired  `json:"desired,omitempty"`
	Present   *networkPresent  `json:"present,omitempty"`
	Changes   []networkChange  `json:"changes"`
	APIServer *networkHealth   `json:"apiServer,omitempty"` // where the cluster file has Elastic IPs
	Speaker   *announce.Status `json:"speaker,omitempty"`   // when it answers
	// SpeakerProblem says why it does not, where it should.
	SpeakerProblem string `json:"speakerProblem,omitempty"`
	// Services are the addresses of Services that this server may announce.
	Services []NetworkService `json:"services,omitempty"`
	// Link is what muster-link.service reports, or why it does not respond although it should run.
	Link *member.LinkStatus `json:"link,omitempty"`
	// ServicesOnly says that the speaker has neither an API server to watch nor Elastic IPs,
	// as on workers.
	ServicesOnly bool `json:"-"`
}

// NetworkService is one address of a Service.
type NetworkService struct {
	Service   string     `json:"service"` // NAMESPACE/NAME; several that share the address
	Address   netip.Addr `json:"address"`
	Policy    string     `json:"policy"` // externalTrafficPolicy
	Announced bool       `json:"announced"`
	Since     time.Time  `json:"since"`
	Why       string     `json:"why,omitempty"` // it is not announced
}

type networkDesired struct {
	Addresses []netip.Prefix  `json:"addresses"`
	Routes    []networkRoute  `json:"routes"`
	Firewall  networkFirewall `json:"firewall"`
}

type networkPresent struct {
	Addresses []networkAddress `json:"addresses"`
	Routes    []networkRoute   `json:"routes"`
	Firewall  bool             `json:"firewall"`
}

type networkFirewall struct {
	On  bool   `json:"on"`
	Why string `json:"why,omitempty"` // it is off, where the cluster file does not say so
}

type networkAddress struct {
	Prefix netip.Prefix `json:"prefix"`
	Ours   bool         `json:"ours"`
}

type networkRoute struct {
	Dst  netip.Prefix `json:"dst"`
	Via  netip.Addr   `json:"via"`
	Src  netip.Addr   `json:"src"`
	Ours *bool        `json:"ours,omitempty"` // of what is there
}

type networkChange struct {
	Do   network.Action `json:"do"`
	Text string         `json:"text"`
}

type networkHealth struct {
	Ready bool   `json:"ready"`
	Text  string `json:"text,omitempty"` // what was found when it is not
}

// FirewallTable is our table of nftables.
const FirewallTable = firewall.Table

// ListFirewall returns muster's nftables table with its counters, or "" if it does not exist.
func ListFirewall(ctx context.Context) (string, error) { return firewall.List(ctx) }

// NetworkFiles are the paths that LookAtNetwork reads.
type NetworkFiles struct {
	State    string // lists our IPv6 addresses
	Firewall string // tells how the firewall's table looked when it was right
	Speaker  string // the speaker's socket; "" asks nobody
	Link     string // the socket of muster-link.service; "" skips it
}

// LookAtNetwork compares the kernel with what the cluster file and the metadata ask for.
func LookAtNetwork(ctx context.Context, files NetworkFiles, c cluster.Cluster, d device.Device, log *slog.Logger) (NetworkReport, error) {
	r, builtin := network.New(files.State, log), false // whether our speaker should run here
	planned, noPlan := announce.ReadPlan(layout.AnnouncePlan)
	report := NetworkReport{Version: networkReportVersion, ServicesOnly: noPlan == nil && planned.HealthURL == ""}
	onLink, noLinkPlan := link.ReadPlan(layout.LinkPlan)
	r.Reject(plan.StraysFor(c.Spec, d, slices.Concat(planned.Services, onLink.Services)))
	want, ips := plan.NetworkFor(d, nil, false), plan.ControlPlaneIPs(c.Spec)
	var err error
	if len(ips) > 0 {
		a := plan.AnnouncementFor(c.Spec, d, "")
		prober := checks.NewPatient(a.HealthURL, a.HealthCA)
		defer prober.Close()
		verdict, why := prober.Probe(ctx)
		report.APIServer = &networkHealth{verdict == announce.Ready, why}
		if want, err = wanted(r, want, ips, verdict); err != nil {
			return report, err
		}
		builtin = c.Spec.Network.BGP.ControlPlane == cluster.SpeakerBuiltin && verdict != announce.Failed
	}
	builtin = builtin || shouldSpeak(c.Spec, d, planned, noPlan)
	found, err := r.Look(want)
	if err != nil {
		return report, err
	}
	report.fill(want, found)
	guard := plan.FirewallFor(c.Spec, d)
	guarded, right, err := firewall.New(files.Firewall, log).Look(ctx, guard)
	report.fillFirewall(guard, guarded, right, err)
	if files.Speaker != "" {
		report.askSpeaker(ctx, files.Speaker, builtin, planned.Services)
	}
	if files.Link != "" {
		report.Link = askLink(ctx, files.Link, !errors.Is(noLinkPlan, link.ErrNoPlan))
	}
	return report, nil
}

// askLink returns nil if muster-link.service does not respond and is not expected to run.
func askLink(ctx context.Context, socket string, expected bool) *member.LinkStatus {
	ctx, cancel := context.WithTimeout(ctx, 3*time.Second)
	defer cancel()
	status, err := link.NewClient(socket).Status(ctx)
	if err != nil {
		if !expected {
			return nil
		}
		status.Problem = err.Error()
	}
	return &status
}

// InterfaceOnSubnet returns the name of the interface whose subnet contains the address.
func InterfaceOnSubnet(address netip.Addr) (string, error) {
	all, err := net.Interfaces()
	if err != nil {
		return "", fmt.Errorf("listing network interfaces: %w", err)
	}
	for _, i := range all {
		addresses, _ := i.Addrs() // the interface may have been removed
		for _, a := range addresses {
			if p, err := netip.ParsePrefix(a.String()); err == nil && !p.IsSingleIP() && p.Contains(address) {
				return i.Name, nil
			}
		}
	}
	return "", fmt.Errorf("no interface of this server is on the subnet of %s: set spec.network.link.interface", address)
}

// shouldSpeak says whether the speaker has something to do here, by the plan that the agent
// wrote for it. One that watches no API server is for Services alone, as on workers.
func shouldSpeak(spec cluster.Spec, d device.Device, planned plan.Announcement, err error) bool {
	if errors.Is(err, announce.ErrNoPlan) {
		return false
	}
	elasticIPs, services := plan.Announces(spec, d, err != nil || planned.HealthURL != "")
	return elasticIPs || services
}

func (r *NetworkReport) askSpeaker(ctx context.Context, socket string, expected bool, planned []plan.ServiceAddress) {
	status, err := announce.NewClient(socket).Status(ctx)
	switch {
	case err == nil:
		r.Services = networkServices(status.Services, planned)
		status.Services = nil // said once
		r.Speaker = &status
	case expected:
		r.SpeakerProblem = err.Error()
	}
}

// networkServices joins what the speaker says of its addresses with what the agent knows
// of them.
func networkServices(said []announce.ServiceStatus, planned []plan.ServiceAddress) []NetworkService {
	var out []NetworkService
	for _, s := range said {
		one := NetworkService{Address: s.Prefix.Addr(), Policy: "Cluster", Announced: s.Announced, Since: s.Since, Why: s.Why}
		for _, p := range planned {
			if p.Prefix == s.Prefix {
				one.Service = p.Service
				if p.HealthURL != "" {
					one.Policy = "Local"
				}
			}
		}
		out = append(out, one)
	}
	return out
}

// wanted adds the Elastic IPs by the agent's rule. One probe cannot tell for how long the API server
// has been slow or without etcd, so in those cases the addresses that are on lo count as desired.
func wanted(r *network.Reconciler, n plan.Network, ips []netip.Prefix, verdict announce.Verdict) (plan.Network, error) {
	switch verdict {
	case announce.Ready:
		n.Addresses = ips
	case announce.EtcdOnly, announce.Busy:
		found, err := r.Look(n)
		if err != nil {
			return n, err
		}
		for _, a := range found.Addresses {
			if slices.Contains(ips, a.Prefix) {
				n.Addresses = append(n.Addresses, a.Prefix)
			}
		}
	}
	return n, nil
}

func (r networkRoute) String() string {
	if !r.Src.IsValid() {
		return fmt.Sprintf("%s via %s", r.Dst.Addr(), r.Via)
	}
	return fmt.Sprintf("%s via %s src %s", r.Dst.Addr(), r.Via, r.Src)
}

func (r *NetworkReport) fill(want plan.Network, found network.Report) {
	r.Desired = &networkDesired{Addresses: append([]netip.Prefix{}, want.Addresses...), Routes: []networkRoute{}}
	r.Present = &networkPresent{Addresses: []networkAddress{}, Routes: []networkRoute{}}
	r.Changes = []networkChange{}
	for _, w := range want.Routes {
		r.Desired.Routes = append(r.Desired.Routes, networkRoute{Dst: w.Dst, Via: w.Via, Src: w.Src})
	}
	for _, a := range found.Addresses {
		r.Present.Addresses = append(r.Present.Addresses, networkAddress{a.Prefix, a.Ours})
	}
	for _, h := range found.Routes {
		r.Present.Routes = append(r.Present.Routes, networkRoute{Dst: h.Dst, Via: h.Via, Src: h.Src, Ours: &h.Ours})
	}
	for _, c := range found.Changes {
		r.Changes = append(r.Changes, networkChange{c.Do, c.String()})
	}
}

// fillFirewall adds the one table of nftables. That it cannot be looked at hinders
// the agent in the same way.
func (r *NetworkReport) fillFirewall(want plan.Firewall, there, right bool, problem error) {
	r.Desired.Firewall, r.Present.Firewall = networkFirewall{want.Wanted(), want.Why}, there
	do := network.Correct
	switch {
	case problem != nil:
		r.Changes = append(r.Changes, networkChange{network.Blocked, "firewall: " + problem.Error()})
		return
	case right:
		return
	case !want.Wanted():
		do = network.Remove
	case !there:
		do = network.Add
	}
	r.Changes = append(r.Changes, networkChange{do, fmt.Sprintf("%s the firewall (nftables table inet %s)", do, firewall.Table)})
}
