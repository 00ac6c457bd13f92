package probepod

import (
	"time"

	"golang.org/x/sys/unix"
)

// The responder remembers an ID for at least this time, or until this many others have arrived.
const (
	rememberFor = 2 * time.Minute
	rememberIDs = 4096
)

// recentIDs is a set that forgets its older half.
type recentIDs struct {
	newer, older map[uint64]bool
	since        time.Time // when newer was started
}

func (r *recentIDs) expire(now time.Time) {
	age := now.Sub(r.since)
	if age < rememberFor && len(r.newer) < rememberIDs {
		return
	}
	r.newer, r.older, r.since = map[uint64]bool{}, r.newer, now
	if age >= 2*rememberFor {
		r.older = nil
	}
}

func (r *recentIDs) add(id uint64, now time.Time) {
	r.expire(now)
	r.newer[id] = true
}

func (r *recentIDs) has(id uint64, now time.Time) bool {
	r.expire(now)
	return r.newer[id] || r.older[id]
}

// answer returns an echo request to its sender, with only the type changed.
func (s *sockets) answer(fd int, data []byte, from unix.Sockaddr) {
	if len(data) < echoHeaderSize || network.Uint32(data) != echoRequest {
		return
	}
	s.answered.add(network.Uint64(data[8:]), time.Now())
	network.PutUint32(data, echoReply)
	_ = unix.Sendto(fd, data, 0, from) // the sender notices a lost reply
}

// Arrived implements probe.Sockets.
func (s *sockets) Arrived(ids []uint64) (arrived []uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.readAll()
	now := time.Now()
	for _, id := range ids {
		if s.answered.has(id, now) {
			arrived = append(arrived, id)
		}
	}
	return arrived
}
