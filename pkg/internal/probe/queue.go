package probe

import "time"

// Queue is a reading of the netfilter queue in which the first packet of each probe waits for the
// NetworkPolicy enforcer. Packets leave it in order.
type Queue struct {
	Waiting uint32
	Entered uint32 // counts all packets, and wraps around
}

func (q Queue) left() uint32 { return q.Entered - q.Waiting }

// Holds reports whether a packet that was waiting at an earlier reading still is.
func (q Queue) Holds(earlier Queue) bool { return q.Entered-earlier.Entered < q.Waiting }

// QueueWatch tells a slow enforcer from one that has stopped.
type QueueWatch struct {
	last  Queue
	moved time.Time
}

// Stalled records a reading, and reports whether packets are waiting and none has left for as long as
// a DNS server may take to respond.
func (w *QueueWatch) Stalled(now time.Time, q Queue, pressure float64) bool {
	if w.last.Waiting == 0 || q.left() != w.last.left() {
		w.moved = now
	}
	w.last = q
	return q.Waiting > 0 && now.Sub(w.moved) >= Patient(5*time.Second, pressure)
}
