package announce

import (
	"cmp"
	"fmt"
	"net/netip"
	"sync"
)

// sessionStates tracks which sessions are established. It is safe for concurrent use.
type sessionStates struct {
	mu    sync.Mutex
	up    map[netip.Addr]bool
	ended map[int]string // how the last session ended, by address length
}

// set records the state of a session, and reports whether it came up or went down.
func (s *sessionStates) set(peer netip.Addr, up bool, why string) (changed bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.up == nil {
		s.up, s.ended = map[netip.Addr]bool{}, map[int]string{}
	}
	if changed = up != s.up[peer]; changed && !up {
		s.ended[peer.BitLen()] = fmt.Sprintf("the last BGP session, to %s, went down: %q", peer, why)
	}
	s.up[peer] = up
	return changed
}

// lost returns why no router receives routes in the family of address, or "" if one does.
func (s *sessionStates) lost(address netip.Addr) string {
	s.mu.Lock()
	defer s.mu.Unlock()
	for peer, up := range s.up {
		if up && peer.BitLen() == address.BitLen() {
			return ""
		}
	}
	return cmp.Or(s.ended[address.BitLen()], "no BGP session is established")
}
