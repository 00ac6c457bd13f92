package services

import (
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"time"
)

// Claim is what holds an address in Kubernetes, where only one can have its name.
type Claim struct {
	Address netip.Addr
	Version string
	// Parent is the Service that it was made for, NAMESPACE/NAME, for good.
	Parent string
	// Holders are UIDs of Services. Without any the address rests: a server that lags may
	// still lead it to the pods of the former one.
	Holders []string
}

// rest is how long.
const rest = 5 * time.Minute

// Plan is what is to be done, in this order. Each step names what it is based on, and
// fails when that has changed: then everything is read again.
type Plan struct {
	Gifts   []Gift
	Rest    []Claim // to be written without holders
	Release []Claim // to be deleted
	Notes   []Note
	Waiting int // Services without the address that they should have
	// Again is when to look although nothing changed, 0 if that is not needed.
	Again time.Duration
}

// Gift is a Service with its addresses.
type Gift struct {
	Service *Service
	// Claims are to be written first, with the Service among the holders; one without a
	// version is to be made.
	Claims []Claim
	// Addresses are to stand in its status; nil when they do.
	Addresses []netip.Addr
}

// Note is for the people who look at a Service.
type Note struct {
	Service *Service
	Reason  string
	Text    string
}

// Reasons of notes, as events have them.
const (
	AddressAssigned = "AddressAssigned"
	NoAddress       = "NoAddress"       // there is none to give
	AddressTaken    = "AddressTaken"    // another has the one that was asked for
	AddressRefused  = "AddressRefused"  // what is asked for cannot be
	OtherController = "OtherController" // somebody else writes the same status
)

// Assigner decides who gets which address. It remembers, by its own clock, what Kubernetes
// does not keep; any number of them may work at once, and each may end at any time.
type Assigner struct {
	Rules
	Contest
	resting  map[netip.Addr]rested    // claims without holders
	used     map[netip.Addr]time.Time // free addresses: until when they were not
	occupied map[netip.Addr]time.Time // by objects that are no claims, when that was seen
	fitted   map[string]terms         // of Services that share an address, by UID
}

type rested struct {
	version string
	since   time.Time
}

// Occupied notes that an address cannot be claimed although there is no claim: somebody
// else made the object that has its name.
func (a *Assigner) Occupied(now time.Time, address netip.Addr) {
	if a.occupied == nil {
		a.occupied = map[netip.Addr]time.Time{}
	}
	a.occupied[address] = now
}

// Next says what is to be done. The claims must have been read before the Services: a
// holder that is not among these is gone.
func (a *Assigner) Next(now time.Time, claims []Claim, all []Service) Plan {
	l := look{Assigner: a, now: now, claims: map[netip.Addr]Claim{}, users: map[netip.Addr][]*Service{}, has: map[string]map[int]netip.Addr{}, count: map[int]int{}, former: map[offer]netip.Addr{}, empty: map[offer]bool{}, lost: map[string]Note{}}
	for _, c := range claims {
		l.claims[c.Address] = c
	}
	a.forget(now, l.claims)
	l.settle(all)
	for _, s := range l.ours {
		switch left, note := a.contested(now, s); {
		case s.Deleting:
		case left > 0:
			l.plan.Notes = append(l.plan.Notes, note)
			l.plan.Waiting++
			l.again(left)
		default:
			l.serve(s)
		}
	}
	l.tidy()
	l.remember()
	return l.plan
}

// forget keeps what it remembers small, and true.
func (a *Assigner) forget(now time.Time, claims map[netip.Addr]Claim) {
	const day = 24 * time.Hour
	if a.used == nil {
		a.used, a.resting = map[netip.Addr]time.Time{}, map[netip.Addr]rested{}
	}
	for address, r := range a.resting {
		if c, there := claims[address]; !there {
			a.used[address] = now
			delete(a.resting, address)
		} else if c.Version != r.version {
			delete(a.resting, address)
		}
	}
	maps.DeleteFunc(a.used, func(_ netip.Addr, until time.Time) bool { return now.Sub(until) > day })
	maps.DeleteFunc(a.occupied, func(address netip.Addr, seen time.Time) bool {
		_, claimed := claims[address]
		return claimed || now.Sub(seen) > 10*time.Minute
	})
}

// look is one look at everything.
type look struct {
	*Assigner
	now    time.Time
	claims map[netip.Addr]Claim
	ours   []*Service                    // the oldest first
	users  map[netip.Addr][]*Service     // who has an address, or gets it now
	has    map[string]map[int]netip.Addr // by UID and family: those that a Service of ours keeps
	count  map[int]int                   // by family: addresses that are announced
	former map[offer]netip.Addr          // addresses that rest, by the Service that had them
	empty  map[offer]bool                // pools without a free address
	lost   map[string]Note               // by UID: why an address in its status stays with another
	parted []string                      // UIDs of these, and of those others
	plan   Plan
}

// offer is a family of what somebody has: a Service, or some pools.
type offer struct {
	of     string
	family int
}

func (l *look) again(after time.Duration) {
	if l.plan.Again == 0 || after < l.plan.Again {
		l.plan.Again = after
	}
}

func (l *look) isOurs(s *Service) bool { return s.Ours(l.OnlyOwn) }

// settle finds out who has what. Of two Services with one address the one that holds the
// claim keeps it, of two that shared it the one that did not change, else the older; what
// others serve is left to them.
func (l *look) settle(all []Service) {
	for i := range all {
		s := &all[i]
		if l.isOurs(s) {
			l.ours = append(l.ours, s)
			l.has[s.UID] = map[int]netip.Addr{}
			continue
		}
		for _, a := range s.Addresses {
			l.users[a] = append(l.users[a], s)
		}
	}
	for _, e := range l.Elastic {
		l.count[familyOf(e.Addr())]++
	}
	slices.SortFunc(l.ours, older)
	order := l.changedLast()
	for _, held := range []bool{true, false} {
		for _, s := range order {
			for _, a := range s.Addresses {
				if slices.Contains(l.claims[a].Holders, s.UID) != held {
					continue
				}
				if other := l.keep(s, a); other != nil {
					l.part(s, other, a)
				}
			}
		}
	}
	// Claims without an entry in the status: an assigner ended in between.
	byUID := map[string]*Service{}
	for _, s := range l.ours {
		byUID[s.UID] = s
	}
	for _, a := range slices.SortedFunc(maps.Keys(l.claims), netip.Addr.Compare) {
		if len(l.users[a]) == 0 {
			l.former[offer{l.claims[a].Parent, familyOf(a)}] = a
		}
		for _, uid := range l.claims[a].Holders {
			if s := byUID[uid]; s != nil && !slices.Contains(s.Addresses, a) && l.PoolOf(a) != nil && !s.Deleting {
				if w, err := wishOf(s); err == nil && l.allows(w, a) {
					l.keep(s, a)
				}
			}
		}
	}
}

// keep lets a Service have an address, unless it has one of the family, or another has it
// who cannot share it: that one is returned.
func (l *look) keep(s *Service, a netip.Addr) (other *Service) {
	f := familyOf(a)
	if _, has := l.has[s.UID][f]; has || !slices.Contains(s.families(), f) {
		return nil
	}
	for _, other := range l.users[a] {
		if l.isOurs(other) && apart(s, other) != "" {
			return other
		}
	}
	l.use(s, a)
	return nil
}

func (l *look) use(s *Service, a netip.Addr) {
	if !slices.ContainsFunc(l.users[a], l.isOurs) && l.PoolOf(a) != nil {
		l.count[familyOf(a)]++
	}
	l.users[a] = append(l.users[a], s)
	l.has[s.UID][familyOf(a)] = a
}

// serve gives a Service what it lacks.
func (l *look) serve(s *Service) {
	has := l.has[s.UID]
	wants, notes := maps.Clone(has), []Note(nil)
	w, err := wishOf(s)
	if err != nil {
		notes = append(notes, Note{s, AddressRefused, err.Error()})
	}
	for _, f := range s.families() {
		a, there := has[f]
		switch {
		case err != nil || there && l.PoolOf(a) != nil && l.allows(w, a):
			continue
		case there && l.PoolOf(a) == nil && l.ahead(l.now, s) > 0:
			l.again(l.ahead(l.now, s))
			continue
		case there && l.PoolOf(a) == nil && w.pool == "" && !w.addresses[f].IsValid():
			notes = append(notes, Note{s, OtherController, l.foreign(s, a)})
			continue
		}
		found, reason, why := l.find(s, w, f)
		if reason != "" {
			notes = append(notes, Note{s, reason, why})
			continue
		}
		wants[f] = found
	}
	complete := len(wants) == len(s.families())
	if s.FamilyPolicy == "RequireDualStack" && !complete {
		wants = has // all or nothing
	}
	if s.FamilyPolicy == "PreferDualStack" && len(wants) > 0 { // one will do
		notes = slices.DeleteFunc(notes, func(n Note) bool { return n.Reason == NoAddress })
		complete = true
	}
	if !complete || len(notes) > 0 {
		l.plan.Waiting++
	}
	if n, lost := l.lost[s.UID]; lost {
		notes = append([]Note{n}, notes...)
	}
	l.plan.Notes = append(l.plan.Notes, notes...)
	l.give(s, wants)
}

// foreign says what is wrong with an address that stands in the status and in no pool.
func (l *look) foreign(s *Service, a netip.Addr) string {
	by := ""
	if s.Writer != "" {
		by = fmt.Sprintf(" and was set by %.80q", s.Writer)
	}
	return fmt.Sprintf("%s is not in any pool (%s)%s: muster will not announce or replace it; add a range that contains it to network.loadBalancer.pools, or request another address with %s or %s", a, l.names(), by, AnnotationAddress, AnnotationPool)
}

// give plans the claims and the status of a Service.
func (l *look) give(s *Service, wants map[int]netip.Addr) {
	g := Gift{Service: s}
	addresses := []netip.Addr{}
	for _, f := range s.families() {
		a, there := wants[f]
		if !there {
			continue
		}
		addresses = append(addresses, a)
		if l.has[s.UID][f] != a {
			l.use(s, a)
		}
		c, claimed := l.claims[a]
		_, occupied := l.occupied[a]
		switch {
		case l.PoolOf(a) == nil || slices.Contains(c.Holders, s.UID) || !claimed && occupied:
			continue
		case !claimed:
			c = Claim{Address: a, Parent: s.String()}
		}
		c.Holders = append(l.living(c), s.UID)
		l.claims[a] = c
		g.Claims = append(g.Claims, c)
	}
	inOrder := func(list []netip.Addr) []netip.Addr {
		return slices.SortedFunc(slices.Values(list), netip.Addr.Compare)
	}
	if !slices.Equal(inOrder(addresses), inOrder(s.Addresses)) { // none, where another Service has the one that stands there
		g.Addresses = addresses
	}
	if g.Claims != nil || g.Addresses != nil {
		l.plan.Gifts = append(l.plan.Gifts, g)
	}
}

// living are the holders of a claim that use its address.
func (l *look) living(c Claim) (holders []string) {
	for _, s := range l.users[c.Address] {
		if slices.Contains(c.Holders, s.UID) {
			holders = append(holders, s.UID)
		}
	}
	return holders
}

// tidy frees what nobody uses: first the claim loses its holders, and later it goes. Who
// takes it up in between writes it, which makes the deletion fail.
func (l *look) tidy() {
	for _, address := range slices.SortedFunc(maps.Keys(l.claims), netip.Addr.Compare) {
		c := l.claims[address]
		switch {
		case len(l.users[address]) > 0:
			continue
		case len(c.Holders) > 0:
			c.Holders = nil
			l.plan.Rest = append(l.plan.Rest, c)
			continue
		}
		r, known := l.resting[address]
		if !known {
			r = rested{c.Version, l.now}
			l.resting[address] = r
		}
		if left := rest - l.now.Sub(r.since); left > 0 {
			l.again(left)
		} else {
			l.plan.Release = append(l.plan.Release, c)
			l.resting[address] = rested{c.Version, l.now} // a finalizer may keep it
		}
	}
}
