package membership

import (
	"maps"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/mustermetal/muster/pkg/member"
)

// knocks are the servers that wait for approval: one for each address, which is what a caller
// cannot make up, and in memory only.
type knocks struct {
	mu     sync.Mutex
	from   map[netip.Addr]member.Knock
	last   map[netip.Addr]time.Time
	logged time.Time
}

// MaxJoinRequests are listed. An approval works for the others, too.
const MaxJoinRequests = 64

// note says whether the knock is worth a line in the journal, which gets one a second at most.
func (k *knocks) note(one member.Knock, now time.Time) (news bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.expire(now)
	was, there := k.from[one.Address]
	if !there && len(k.from) >= MaxJoinRequests {
		return false
	}
	if one.Since = was.Since; was.Fingerprint != one.Fingerprint {
		one.Since = now
	}
	k.from[one.Address], k.last[one.Address] = one, now
	if news = !there && now.Sub(k.logged).Abs() >= time.Second; news {
		k.logged = now
	}
	return news
}

func (k *knocks) expire(now time.Time) {
	if k.from == nil {
		k.from, k.last = map[netip.Addr]member.Knock{}, map[netip.Addr]time.Time{}
	}
	maps.DeleteFunc(k.last, func(_ netip.Addr, at time.Time) bool { return now.Sub(at) > RequestTTL })
	maps.DeleteFunc(k.from, func(a netip.Addr, _ member.Knock) bool { return k.last[a].IsZero() })
}

func (k *knocks) end(from netip.Addr) {
	k.mu.Lock()
	defer k.mu.Unlock()
	delete(k.last, from)
}

func (k *knocks) list(now time.Time) []member.Knock {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.expire(now)
	return slices.SortedFunc(maps.Values(k.from), func(a, b member.Knock) int { return a.Address.Compare(b.Address) })
}
