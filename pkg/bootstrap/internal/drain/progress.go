package drain

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/mustermetal/muster/pkg/agent"
)

// Limits on the load that one drain puts on the API server.
const (
	maxEvictions  = 10               // in one round
	maxRetries    = 5                // of those, for pods that were refused before
	retryInterval = 5 * time.Second  // between two evictions of the same pod
	slowAfter     = 30 * time.Second // without progress, after which rounds are slowPause apart
	slowInterval  = 10 * time.Second
)

// Progress is one attempt to drain a node. The zero value has not listed the pods yet.
type Progress struct {
	listed       bool
	pods         []trackedPod
	lastProgress time.Time // when the pods were listed, or a pod last began to terminate or disappeared
	lastRound    time.Time
	throttled    bool
}

type trackedPod struct {
	agent.DrainPod
	tried   time.Time // zero until an eviction request has had a response
	evicted bool      // the pod was seen terminating
}

// is matches by name alone if a control plane of an earlier release sent no UID.
func (a trackedPod) is(p agent.DrainPod) bool {
	return a.Name == p.Name && (a.UID == p.UID || a.UID == "" || p.UID == "")
}

// Listed reports whether the pods have been listed.
func (p *Progress) Listed() bool { return p.listed }

// Done reports whether all listed pods are gone.
func (p *Progress) Done() bool { return p.listed && len(p.pods) == 0 }

// Moved returns the time of the last progress; it is zero until the pods are listed.
func (p *Progress) Moved() time.Time { return p.lastProgress }

// Protected reports whether a protected pod blocks the drain.
func (p *Progress) Protected() bool {
	return slices.ContainsFunc(p.pods, func(a trackedPod) bool { return a.Protected })
}

// Due reports whether the next round should be requested.
func (p *Progress) Due(now time.Time) bool {
	slow := p.throttled || p.listed && now.Sub(p.lastProgress) >= slowAfter
	return !p.Done() && (!slow || now.Sub(p.lastRound) >= slowInterval)
}

// Next returns the pods to evict in the next round, those tried longest ago first. Like
// kubectl, it evicts nothing while a pod is protected, since the drain could not finish.
func (p *Progress) Next(now time.Time) []agent.PodRef {
	if p.Protected() {
		return nil
	}
	var evict []agent.PodRef
	retries := 0
	for _, a := range slices.SortedStableFunc(slices.Values(p.pods), func(a, b trackedPod) int { return a.tried.Compare(b.tried) }) {
		if a.Terminating || now.Sub(a.tried) < retryInterval {
			continue
		}
		if !a.tried.IsZero() {
			retries++
		}
		if len(evict) == maxEvictions || retries > maxRetries {
			break
		}
		evict = append(evict, a.PodRef)
	}
	return evict
}

// Note records the reply to a round. The first reply is the list; later pods are ignored.
func (p *Progress) Note(reply agent.DrainReply, now time.Time) {
	if !p.listed {
		p.listed, p.lastProgress = true, now
		for _, pod := range reply.Pods {
			if !pod.Ended {
				p.pods = append(p.pods, trackedPod{DrainPod: pod})
			}
		}
	}
	p.lastRound, p.throttled = now, reply.Throttled
	var left []trackedPod
	for _, a := range p.pods {
		i := slices.IndexFunc(reply.Pods, a.is)
		// A pod that ended because it was evicted may still have its volumes mounted.
		if i < 0 || reply.Pods[i].Ended && !reply.Pods[i].Terminating {
			p.lastProgress = now
			continue
		}
		pod := reply.Pods[i]
		if pod.Terminating && !a.evicted {
			a.evicted, p.lastProgress = true, now
		}
		switch {
		case pod.Detail != "" && !pod.Protected:
			a.tried = now
		case pod.Detail == "" && !a.Protected:
			pod.Detail = a.Detail // keep the last refusal until the pod is tried again
		}
		pod.UID = cmp.Or(pod.UID, a.UID)
		a.DrainPod = pod
		left = append(left, a)
	}
	p.pods = left
}

// Left returns one line for each pod that the drain still waits for.
func (p *Progress) Left() []string {
	var pods []agent.DrainPod
	for _, a := range p.pods {
		pods = append(pods, a.DrainPod)
	}
	return describe(pods)
}

// Losses names the remaining pods whose eviction destroys something.
func (p *Progress) Losses() (names []string) {
	for _, a := range p.pods {
		if a.Loss != "" {
			names = append(names, a.Name+" ("+a.Loss+")")
		}
	}
	return names
}

// ParseLines converts the reply of a control plane of an earlier release, which has a line
// "namespace/name: detail" for each pod.
func ParseLines(lines []string) (reply agent.DrainReply) {
	for _, line := range lines {
		name, text, _ := strings.Cut(line, ": ")
		if text == "ends" {
			text = terminating
		}
		reply.Pods = append(reply.Pods, agent.DrainPod{PodRef: agent.PodRef{Name: name}, Terminating: strings.HasPrefix(text, terminating), Detail: text})
	}
	return reply
}
