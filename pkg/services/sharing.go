package services

import (
	"fmt"
	"maps"
	"net/netip"
	"slices"
)

// terms are what decides with whom a Service can share an address.
type terms struct {
	share    sharing
	local    bool
	selector map[string]string
	ports    []Port
}

func (l *look) termsOf(s *Service) terms {
	return terms{l.wishes[s].sharing, s.Local, s.Selector, s.Ports}
}

// changedLast are our Services in the order in which they keep their addresses: who changed
// gives way to those with whom it shared.
func (l *look) changedLast() []*Service {
	var order, late []*Service
	for _, s := range l.ours {
		if l.changed(s) {
			late = append(late, s)
		} else {
			order = append(order, s)
		}
	}
	return append(order, late...)
}

// changed says whether a Service is known to have changed since it last fitted together with
// those that have its address.
func (l *look) changed(s *Service) bool {
	was, known := l.fitted[s.UID]
	if !known {
		return false
	}
	is := l.termsOf(s)
	return was.share != is.share || was.local != is.local || !maps.Equal(was.selector, is.selector) || !slices.Equal(was.ports, is.ports)
}

// part notes that a Service has an address in its status that stays with another one.
func (l *look) part(s, other *Service, address netip.Addr, why string) {
	l.lost[s.UID] = Note{s, AddressTaken, fmt.Sprintf("%s remains assigned to Service %s, %s", address, other, why)}
	l.parted = append(l.parted, s.UID, other.UID)
}

// remember keeps on what terms Services share their address. Of those that part it keeps the
// former ones, until the status of one has changed.
func (l *look) remember() {
	fitted := map[string]terms{}
	for _, users := range l.users {
		for _, s := range users {
			if len(users) > 1 {
				fitted[s.UID] = l.termsOf(s)
			}
		}
	}
	for _, uid := range l.parted {
		if was, known := l.fitted[uid]; known {
			fitted[uid] = was
		} else {
			delete(fitted, uid)
		}
	}
	l.fitted = fitted
}
