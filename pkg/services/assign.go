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
	// NodePool is set if Addresses are the nodes' own, which need no claims.
	NodePool NodePool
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

	// AnnotationIgnored reports an annotation that is unknown, unsupported or overridden.
	AnnotationIgnored = "AnnotationIgnored"
)

// Assigner decides who gets which address. It remembers, by its own clock, what Kubernetes
// does not keep; any number of them may work at once, and each may end at any time.
type Assigner struct {
	Rules
	Contest
	Topology Topology
	targets  map[string]target        // by UID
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
	l := look{
		Assigner: a, now: now, index: indexPools(a.Pools), wishes: map[*Service]*wish{},
		claims: map[netip.Addr]Claim{}, held: map[holding]bool{}, pruned: map[netip.Addr]bool{},
		users: map[netip.Addr][]*Service{}, tenants: map[netip.Addr]*tenants{}, strangers: map[netip.Addr]*tenants{},
		has: map[string]map[slot]netip.Addr{}, count: map[int]int{}, former: map[offer]netip.Addr{},
		supplies: map[offer]*supply{}, shareable: map[offer]*shareable{}, lost: map[string]Note{},
		nodePorts: map[nodePort]*Service{},
	}
	for _, c := range claims {
		l.claims[c.Address] = c
		for _, uid := range c.Holders {
			l.held[holding{c.Address, uid}] = true
		}
	}
	a.forget(now, l.claims)
	l.settle(all)
	l.settleNodePorts(all)
	l.forgetTargets()
	for _, s := range l.ours {
		switch left, note := a.contested(now, s); {
		case s.atNodes(): // its ports stay in effect, so it must stay under control
			l.place(s)
		case s.Deleting:
		case left > 0:
			l.plan.Notes = append(l.plan.Notes, note)
			l.plan.Waiting++
			l.again(left)
		default:
			l.place(s)
		}
	}
	l.warn()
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
	now       time.Time
	index     *poolIndex
	wishes    map[*Service]*wish
	claims    map[netip.Addr]Claim
	held      map[holding]bool               // the holders of claims
	pruned    map[netip.Addr]bool            // claims whose holders all use the address
	ours      []*Service                     // the oldest first
	users     map[netip.Addr][]*Service      // who has an address, or gets it now
	tenants   map[netip.Addr]*tenants        // the users that muster manages
	strangers map[netip.Addr]*tenants        // the other users
	has       map[string]map[slot]netip.Addr // by UID: those that a Service of ours keeps
	count     map[int]int                    // by family: addresses that are announced over BGP
	former    map[offer]netip.Addr           // addresses that rest, by the Service that had them
	supplies  map[offer]*supply              // by requested pools
	shareable map[offer]*shareable           // by sharing key
	lost      map[string]Note                // by UID: why an address in its status stays with another
	parted    []string                       // UIDs of these, and of those others
	nodePorts map[nodePort]*Service
	plan      Plan
}

type holding struct {
	address netip.Addr
	uid     string
}

// offer is a family of what somebody has: a Service, some pools or a sharing key.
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

// maxWarnings limits the events about one Service's ignored annotations.
const maxWarnings = 5

// warn reports ignored annotations. These notes come last, because they are the least urgent.
func (l *look) warn() {
	for _, s := range l.ours {
		if warnings := l.wishes[s].warnings; !s.Deleting {
			for _, text := range warnings[:min(len(warnings), maxWarnings)] {
				l.plan.Notes = append(l.plan.Notes, Note{s, AnnotationIgnored, text})
			}
		}
	}
}

// choice is what the pools with their own addresses offer a Service.
type choice struct {
	wants   map[slot]netip.Addr
	notes   []Note
	waiting bool
}

// choose finds the addresses that a Service lacks, without taking them.
func (l *look) choose(s *Service) choice {
	has, w := l.has[s.UID], l.wishes[s]
	wants, notes := maps.Clone(has), []Note(nil)
	if w.err != nil {
		notes = append(notes, Note{s, AddressRefused, w.err.Error() + "; muster does not change the Service's addresses until this is corrected"})
	}
	slots, added := w.slots(s), map[int]int{}
	for _, at := range slots {
		a, there := has[at]
		outside := there && l.index.poolOf(a) == nil
		switch {
		case w.err != nil || there && l.allows(w, a):
			continue
		case outside && l.ahead(l.now, s) > 0:
			l.again(l.ahead(l.now, s))
			continue
		case outside && !w.requestsPool(at.family) && len(w.addresses[at.family]) == 0:
			notes = append(notes, Note{s, OtherController, l.foreign(s, a)})
			continue
		}
		found, reason, why := l.find(s, w, at)
		if reason == "" && len(l.users[found]) == 0 && l.index.routed(found) { // the count does not yet include this Service's other new addresses
			if added[at.family]++; l.Limit > 0 && l.count[at.family]+added[at.family] > l.Limit {
				reason, why = NoAddress, l.limitText(at.family)
			}
		}
		if reason != "" {
			notes = append(notes, Note{s, reason, why})
			continue
		}
		wants[at] = found
	}
	complete := len(wants) == len(slots)
	if s.FamilyPolicy == "RequireDualStack" && !complete {
		wants = has // all or nothing
	}
	if s.FamilyPolicy == "PreferDualStack" && len(wants) > 0 && len(slots) == len(s.families()) { // one will do
		notes = slices.DeleteFunc(notes, func(n Note) bool { return n.Reason == NoAddress })
		complete = true
	}
	return choice{wants, notes, !complete || len(notes) > 0}
}

// serve gives a Service the addresses that were chosen for it.
func (l *look) serve(s *Service, c choice) {
	if c.waiting {
		l.plan.Waiting++
	}
	if n, lost := l.lost[s.UID]; lost {
		l.plan.Notes = append(l.plan.Notes, n)
	}
	l.plan.Notes = append(l.plan.Notes, c.notes...)
	l.give(s, c.wants)
}

// foreign says what is wrong with an address that stands in the status and in no pool.
func (l *look) foreign(s *Service, a netip.Addr) string {
	by := ""
	if s.Writer != "" {
		by = fmt.Sprintf(" and was set by %.80q", s.Writer)
	}
	return fmt.Sprintf("%s is not in any pool (%s)%s: muster will not announce or replace it; add a range that contains it to network.loadBalancer.pools, or request another address with %s or %s", a, l.index.names(), by, AnnotationAddress, AnnotationPool)
}

// give plans the claims and the status of a Service.
func (l *look) give(s *Service, wants map[slot]netip.Addr) {
	g := Gift{Service: s}
	addresses := []netip.Addr{}
	for _, at := range l.wishes[s].slots(s) {
		a, there := wants[at]
		if !there {
			continue
		}
		addresses = append(addresses, a)
		if l.has[s.UID][at] != a {
			l.use(s, a)
		}
		c, claimed := l.claims[a]
		_, occupied := l.occupied[a]
		switch {
		case l.index.poolOf(a) == nil || l.held[holding{a, s.UID}] || !claimed && occupied:
			continue
		case !claimed:
			c = Claim{Address: a, Parent: s.String()}
		}
		c.Holders = append(l.living(c), s.UID)
		l.claims[a], l.held[holding{a, s.UID}] = c, true
		g.Claims = append(g.Claims, c)
	}
	inOrder := func(list []netip.Addr) []netip.Addr {
		return slices.SortedFunc(slices.Values(list), netip.Addr.Compare)
	}
	if s.atNodes() || !slices.Equal(inOrder(addresses), inOrder(s.Addresses)) { // none, where another Service has the one that stands there
		g.Addresses = addresses
	}
	if g.Claims != nil || g.Addresses != nil {
		l.plan.Gifts = append(l.plan.Gifts, g)
	}
}

// living returns the holders of a claim that use its address, and forgets the others.
func (l *look) living(c Claim) (holders []string) {
	if l.pruned[c.Address] {
		return c.Holders
	}
	for _, s := range l.users[c.Address] {
		if l.held[holding{c.Address, s.UID}] {
			holders = append(holders, s.UID)
		}
	}
	for _, uid := range c.Holders {
		delete(l.held, holding{c.Address, uid})
	}
	for _, uid := range holders {
		l.held[holding{c.Address, uid}] = true
	}
	l.pruned[c.Address] = true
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
