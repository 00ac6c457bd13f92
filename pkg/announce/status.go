package announce

import (
	"fmt"
	"net/netip"
	"strings"
	"time"

	"github.com/mustermetal/muster/pkg/internal/health"
	"github.com/mustermetal/muster/pkg/member"
)

// Status is the answer to GET /v1/status.
type Status struct {
	// PlanVersion is the newest version of a plan that the speaker reads. One of the
	// first release does not say it, and reads version 1.
	PlanVersion int            `json:"planVersion,omitempty"`
	Announced   []netip.Prefix `json:"announced"` // Elastic IPs that were handed to the sessions
	Withheld    []netip.Prefix `json:"withheld,omitempty"`
	Healthy     bool           `json:"healthy"`          // the gate is open, or there is no API server here
	Health      string         `json:"health,omitempty"` // what the last look at the API server found, "" when all was well
	// Peers are the sessions by address; one that is down has a reason.
	Peers []member.PeerStatus `json:"peers"`
	// Services are the addresses of Services in the plan, in its order.
	Services []ServiceStatus `json:"services,omitempty"`
	// Withdrawals is nil until an Elastic IP has been withdrawn.
	Withdrawals *member.Withdrawals `json:"withdrawals,omitempty"`
}

// ServiceStatus is one address of a Service.
type ServiceStatus struct {
	Prefix    netip.Prefix `json:"prefix"`
	Announced bool         `json:"announced"`     // to one router at least
	Since     time.Time    `json:"since"`         // it is announced, or not
	Why       string       `json:"why,omitempty"` // it is not
}

// services says of each Service's address whether routers hear of it.
func (c conditions) services(noted *health.Services, peers []member.PeerStatus) []ServiceStatus {
	_, why := c.due()
	var out []ServiceStatus
	for i, s := range c.plan.Services {
		st := ServiceStatus{Prefix: s.Prefix, Since: c.now, Why: why[i]}
		if announced, since, known := noted.Noted(s.Prefix); known {
			st.Announced, st.Since = announced, since
		}
		if st.Announced {
			up, since := reach(peers, s.Prefix.Addr().Is6())
			if st.Why = ""; !up {
				st.Announced, st.Since, st.Why = false, since, "no BGP session is established for this address family"
			} else if since.After(st.Since) {
				st.Since = since
			}
		}
		st.Since = st.Since.UTC().Truncate(time.Second)
		out = append(out, st)
	}
	return out
}

// reach says whether a router of an address family hears of this server, and since when.
func reach(peers []member.PeerStatus, six bool) (up bool, since time.Time) {
	for _, p := range peers {
		switch now := p.State == established; {
		case p.Address.Is6() != six || up && !now:
		case now && (!up || p.Since.Before(since)), !now && p.Since.After(since):
			up, since = now, p.Since
		}
	}
	return up, since
}

// sentence is for `systemctl status`. Without Elastic IPs in the plan it is about Services.
func (s Status) sentence(elasticIPs bool) string {
	var parts []string
	if elasticIPs {
		parts = append(parts, s.elasticIPs())
	}
	if len(s.Services) > 0 || !elasticIPs {
		out := 0
		for _, one := range s.Services {
			if one.Announced {
				out++
			}
		}
		parts = append(parts, fmt.Sprintf("%d of %d Service addresses announced", out, len(s.Services)))
	}
	up := 0
	for _, p := range s.Peers {
		if p.State == established {
			up++
		}
	}
	return strings.Join(append(parts, fmt.Sprintf("%d of %d BGP sessions up", up, len(s.Peers))), "; ")
}

func (s Status) elasticIPs() string {
	switch {
	case len(s.Announced) > 0:
		var names []string
		for _, p := range s.Announced {
			names = append(names, p.String())
		}
		return "announcing " + strings.Join(names, " ")
	case !s.Healthy && s.Health != "":
		return "Elastic IP not announced: " + s.Health
	case !s.Healthy:
		return "Elastic IP not announced: the API server has not been probed yet"
	case len(s.Withheld) > 0:
		return "Elastic IP not announced: withheld by the agent"
	}
	return "Elastic IP not announced: the address is not assigned to lo"
}
