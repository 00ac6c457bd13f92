package joinpolicy

import (
	"maps"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/mustermetal/muster/pkg/member"
)

// joinRequests tracks, in memory only, the servers that are waiting for approval. It holds one request
// per source address, because a caller cannot forge that.
type joinRequests struct {
	mu     sync.Mutex
	from   map[netip.Addr]member.Knock
	last   map[netip.Addr]time.Time
	logged time.Time
}

// RequestTTL is how long a server that is waiting for approval stays listed after its last request.
// Such a server retries every few seconds.
const RequestTTL = time.Minute

// MaxJoinRequests limits how many join requests are listed. Unlisted requests can still be approved.
const MaxJoinRequests = 64

// record stores a join request and reports whether to log it. At most one is logged per second.
func (j *joinRequests) record(request member.Knock, now time.Time) (shouldLog bool) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.expire(now)
	previous, exists := j.from[request.Address]
	if !exists && len(j.from) >= MaxJoinRequests {
		return false
	}
	if request.Since = previous.Since; previous.Fingerprint != request.Fingerprint {
		request.Since = now
	}
	j.from[request.Address], j.last[request.Address] = request, now
	if shouldLog = !exists && now.Sub(j.logged).Abs() >= time.Second; shouldLog {
		j.logged = now
	}
	return shouldLog
}

func (j *joinRequests) expire(now time.Time) {
	if j.from == nil {
		j.from, j.last = map[netip.Addr]member.Knock{}, map[netip.Addr]time.Time{}
	}
	maps.DeleteFunc(j.last, func(_ netip.Addr, at time.Time) bool { return now.Sub(at) > RequestTTL })
	maps.DeleteFunc(j.from, func(a netip.Addr, _ member.Knock) bool { return j.last[a].IsZero() })
}

func (j *joinRequests) remove(from netip.Addr) {
	j.mu.Lock()
	defer j.mu.Unlock()
	delete(j.last, from)
}

func (j *joinRequests) list(now time.Time) []member.Knock {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.expire(now)
	return slices.SortedFunc(maps.Values(j.from), func(a, b member.Knock) int { return a.Address.Compare(b.Address) })
}
