package servingcerts

import (
	"slices"
	"sync"
)

// maxPerRequester bounds memory. A kubelet whose request stays pending creates another every
// 15 minutes and waits only for the newest, while Kubernetes keeps all of them for a day.
const maxPerRequester = 4

// queue holds the newest pending requests of each requester.
type queue struct {
	mu      sync.Mutex
	entries map[string][]*entry // by requester, newest first
}

type entry struct {
	request request // guarded by queue.mu
	seen    bool    // by the current watch; guarded by queue.mu

	// Only the approving goroutine uses these.
	logged string // the last reason that was logged
	warned bool   // the event exists
}

// observe records a request's state, and reports whether there is a new version to check.
func (q *queue) observe(r request, pending bool) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	user := r.Spec.Username
	same := func(e *entry) bool { return e.request.Metadata.UID == r.Metadata.UID }
	if !pending {
		q.remove(user, same)
		return false
	}
	if len(r.Spec.Request) > maxRequestSize {
		r.Spec.Request = slices.Clone(r.Spec.Request[:maxRequestSize+1]) // enough to be refused
	}
	list := q.entries[user]
	if i := slices.IndexFunc(list, same); i >= 0 {
		changed := list[i].request.Metadata.ResourceVersion != r.Metadata.ResourceVersion
		list[i].request, list[i].seen = r, true
		return changed
	}
	list = slices.Insert(list, 0, &entry{request: r, seen: true})
	slices.SortStableFunc(list, func(a, b *entry) int {
		return b.request.Metadata.CreationTimestamp.Compare(a.request.Metadata.CreationTimestamp)
	})
	if q.entries == nil {
		q.entries = map[string][]*entry{}
	}
	q.entries[user] = slices.Delete(list, min(len(list), maxPerRequester), len(list))
	return slices.ContainsFunc(q.entries[user], same)
}

// done removes a request, unless a newer version has arrived.
func (q *queue) done(r request) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.remove(r.Spec.Username, func(e *entry) bool {
		return e.request.Metadata.UID == r.Metadata.UID && e.request.Metadata.ResourceVersion == r.Metadata.ResourceVersion
	})
}

// endWatch forgets the requests that a complete watch did not report: they were deleted between
// two watches.
func (q *queue) endWatch(complete bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for user := range q.entries {
		q.remove(user, func(e *entry) bool { return complete && !e.seen })
		for _, e := range q.entries[user] {
			e.seen = false
		}
	}
}

func (q *queue) remove(user string, match func(*entry) bool) {
	if list := slices.DeleteFunc(q.entries[user], match); len(list) > 0 {
		q.entries[user] = list
	} else {
		delete(q.entries, user)
	}
}

// snapshot copies the pending requests. Map order keeps control planes from all working on the
// same request at once.
func (q *queue) snapshot() map[*entry]request {
	q.mu.Lock()
	defer q.mu.Unlock()
	all := map[*entry]request{}
	for _, list := range q.entries {
		for _, e := range list {
			all[e] = e.request
		}
	}
	return all
}
