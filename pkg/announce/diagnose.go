package announce

import (
	"errors"
	"fmt"
	"net/netip"
	"strings"

	"github.com/osrg/gobgp/v4/pkg/packet/bgp"
	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/mustermetal/muster/pkg/plan"
)

// facts is what this server knows about a session that is down.
type facts struct {
	sourceHere bool       // the source address is on an interface
	routeErr   error      // of asking the kernel for the way to the peer
	routeSrc   netip.Addr // the source that the kernel would choose
	dialErr    string     // of the last dial, or why the connection ended
	note       notification
	md5        md5Counters // what the kernel dropped since the session was up
	as         uint32      // of this server
}

// gather asks the kernel about the way to a peer.
func gather(p plan.Peer, as uint32, last failure) facts {
	f := facts{dialErr: last.why, note: last.note, as: as}
	if now, err := readMD5Counters(); err == nil {
		f.md5 = now.since(last.md5)
	}
	if list, err := netlink.AddrList(nil, netlink.FAMILY_ALL); err == nil {
		for _, a := range list {
			if ip, ok := netip.AddrFromSlice(a.IP); ok && ip.Unmap() == p.Source {
				f.sourceHere = true
			}
		}
	}
	routes, err := netlink.RouteGet(p.Address.AsSlice())
	if f.routeErr = err; err == nil && len(routes) > 0 {
		src, _ := netip.AddrFromSlice(routes[0].Src)
		f.routeSrc = src.Unmap()
	}
	return f
}

// reason says in one sentence why a session is down and what to look at.
func reason(p plan.Peer, f facts) (text string, pending bool) {
	has := func(parts ...string) bool {
		for _, part := range parts {
			if strings.Contains(f.dialErr, part) {
				return true
			}
		}
		return false
	}
	switch {
	case !f.sourceHere:
		return fmt.Sprintf("source address %s is not assigned to any interface on this server; correct the metadata or the network configuration", p.Source), false
	case errors.Is(f.routeErr, unix.ENETUNREACH) || errors.Is(f.routeErr, unix.EHOSTUNREACH) || has("network is unreachable"):
		return fmt.Sprintf("no route to %s; the agent has not added one through the private gateway yet (see journalctl -u muster)", p.Address), false
	case f.note != notification{}:
		return noteReason(p, f), false
	case has("connection refused"):
		return fmt.Sprintf("%s refused the connection to port 179: BGP is not running on the router, or is not configured for %s", p.Address, p.Source), false
	case has("no route to host"):
		return fmt.Sprintf("%s is unreachable (no route to host)", p.Address), false
	case f.routeSrc.IsValid() && f.routeSrc != p.Source:
		return fmt.Sprintf("the route to %s does not use the private network: the kernel would send from %s, but the router expects %s; the route through the private gateway is missing", p.Address, f.routeSrc, p.Source), false
	case has("i/o timeout", "deadline exceeded"):
		return silenceReason(p, f), false
	case f.dialErr != "":
		return fmt.Sprintf("the connection to %s failed: %s", p.Address, f.dialErr), false
	}
	return fmt.Sprintf("not up yet; the first connection attempt starts within %d s", connectRetry), true
}

// noteReason says what a NOTIFICATION means. A wrong AS number ends a session
// before it is up, on the side that notices (RFC 4271, 6.2).
func noteReason(p plan.Peer, f facts) string {
	badAS := f.note.code == bgp.BGP_ERROR_OPEN_MESSAGE_ERROR && f.note.subcode == bgp.BGP_ERROR_SUB_BAD_PEER_AS
	code := bgp.NewNotificationErrorCode(f.note.code, f.note.subcode)
	switch {
	case f.note.untold && f.note.code == 0:
		return fmt.Sprintf("AS mismatch suspected: %s replied to the OPEN message with a notification, and may expect an AS number other than %d for this server (customer_as in the metadata); see the router's log for the error code", p.Address, f.as)
	case f.note.sent && f.note.code == bgp.BGP_ERROR_HOLD_TIMER_EXPIRED:
		return fmt.Sprintf("%s stopped responding (hold timer expired): the router is down, or packets are being dropped", p.Address)
	case badAS && f.note.sent:
		return fmt.Sprintf("AS mismatch: the AS number of %s is not %d (peer_as in the metadata): correct it on the router or with the provider", p.Address, p.AS)
	case badAS:
		return fmt.Sprintf("AS mismatch: %s expects an AS number other than %d for this server (customer_as in the metadata): correct it on the router or with the provider", p.Address, f.as)
	case !f.note.sent && f.note.code == bgp.BGP_ERROR_CEASE && f.note.subcode == bgp.BGP_ERROR_SUB_MAXIMUM_NUMBER_OF_PREFIXES_REACHED:
		return fmt.Sprintf("%s closed the session because this server exceeded its prefix limit: set network.bgp.maxPrefixes to the router's limit; some routers must also be reset by the provider", p.Address)
	case f.note.sent:
		return fmt.Sprintf("this server closed the session with %s (notification: %s)", p.Address, code)
	}
	return fmt.Sprintf("%s closed the session (notification: %s)", p.Address, code)
}

// silenceReason is for a dial that had no answer. TCP MD5 drops without a word,
// so that only counters tell: those of this kernel when the router answers, those
// of the router when it does not.
func silenceReason(p plan.Peer, f facts) string {
	switch {
	case p.Password != "" && f.md5.wrong > 0:
		return fmt.Sprintf("%s uses a different MD5 password: the kernel dropped %d segments (TcpExtTCPMD5Failure); compare the passwords at both ends", p.Address, f.md5.wrong)
	case p.Password != "" && f.md5.missing > 0:
		return fmt.Sprintf("%s responds without MD5: BGP is not running on the router, or it has no MD5 password for %s; the kernel dropped %d segments (TcpExtTCPMD5NotFound)", p.Address, p.Source, f.md5.missing)
	case p.Password == "" && f.md5.unexpected > 0:
		return fmt.Sprintf("%s responds with MD5, but the metadata has no password: the kernel dropped %d segments (TcpExtTCPMD5Unexpected)", p.Address, f.md5.unexpected)
	}
	what := "the router is not configured for this server, the router requires an MD5 password, or packets are being dropped"
	if p.Password != "" {
		what = "the MD5 password is wrong, the router is not configured for this server, or BGP is not running on the router"
	}
	return fmt.Sprintf("no response from %s on port 179 (source address %s): %s", p.Address, p.Source, what)
}
