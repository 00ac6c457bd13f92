package main

import (
	"fmt"
	"io"
	"math"
	"slices"
	"text/tabwriter"
	"time"
)

const (
	// linkBeat is muster's beat interval, and the limit for two MAC addresses that answer.
	linkBeat = 500 * time.Millisecond
	// linkTie is the difference below which two gaps count as equal. The request interval and
	// scheduling delays alone cause such differences.
	linkTie = 50 * time.Millisecond
)

// linkMethod is printed above the table.
const linkMethod = `Layer-2 failover: three servers and one client on a bridge, a new connection every %v, %d runs per fault.
  power loss       the holder's switch port goes down and its processes are killed; the client keeps its ARP cache
  frozen process   SIGSTOP for the process that holds the address; the kernel and the API server keep running
  dead API server  the holder's API server closes its port. keepalived: a track script (curl, default interval).
                   MetalLB: policy Local; the endpoint turns not ready at the kubelet's next 1 s container relist
  planned move     muster: a yield, as before upkeep. keepalived: a lower priority, through a track file.
                   MetalLB: the node label exclude-from-external-load-balancers

`

// linkRun is what the client saw from one fault until the servers had settled after its repair.
type linkRun struct {
	gap          time.Duration // the longest time between two responses
	failed, sent int           // requests
	noMAC        time.Duration // the longest time for which no MAC address answered ARP
	twoMACs      time.Duration // the longest time for which several did
	stuck        bool          // several still answered when the repair began
}

// linkRuns are the runs of one contender for one fault.
type linkRuns struct {
	contender string
	runs      []linkRun
}

func (r linkRuns) each(value func(linkRun) float64) (values []float64) {
	for _, run := range r.runs {
		values = append(values, value(run))
	}
	return values
}

func (r linkRuns) gaps() []float64 { return r.each(func(r linkRun) float64 { return r.gap.Seconds() }) }

func (r linkRuns) twoMACs() float64 {
	return slices.Max(r.each(func(r linkRun) float64 { return r.twoMACs.Seconds() }))
}

func (r linkRuns) requests() (failed, sent int) {
	for _, run := range r.runs {
		failed, sent = failed+run.failed, sent+run.sent
	}
	return failed, sent
}

// linkScores has the runs of each fault: first muster's, then those of its peers.
type linkScores [linkFaults][]linkRuns

func (s linkScores) print(out io.Writer) {
	w := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, "FAULT\tCONTENDER\tMEDIAN GAP\tRANGE\tFAILED REQUESTS\tNO MAC, MEDIAN\tTWO MACS, LONGEST")
	for fault, contenders := range s {
		for _, c := range contenders {
			gaps, twoMACs := c.gaps(), fmt.Sprintf("%.2f s", c.twoMACs())
			if slices.ContainsFunc(c.runs, func(r linkRun) bool { return r.stuck }) {
				twoMACs += " (until the repair)"
			}
			failed, sent := c.requests()
			fmt.Fprintf(w, "%v\t%s\t%.2f s\t%.2f to %.2f s\t%d of %d\t%.2f s\t%s\n", linkFault(fault), c.contender, median(gaps), slices.Min(gaps), slices.Max(gaps),
				failed, sent, median(c.each(func(r linkRun) float64 { return r.noMAC.Seconds() })), twoMACs)
		}
	}
	_ = w.Flush() // to a terminal or a pipe that may be gone
}

// verdicts compares muster's median gaps with those of the better peer. A tie has no budget: when
// neither side loses a request, no contender can be ahead.
func (s linkScores) verdicts() (results []result) {
	var twoMACs float64
	for i, contenders := range s {
		fault, muster, peer := linkFault(i), contenders[0], contenders[1]
		for _, other := range contenders[2:] {
			if median(other.gaps()) < median(peer.gaps()) {
				peer = other
			}
		}
		own, theirs := median(muster.gaps()), median(peer.gaps())
		r := result{fmt.Sprintf("%v: gap relative to the better peer, %s", fault, peer.contender), own / theirs, 1, ""}
		switch {
		case fault == powerLoss:
			r.budget = 0.6
		case math.Abs(own-theirs) < linkTie.Seconds():
			r.what, r.budget = fmt.Sprintf("%v: gap TIED with the better peer, %s", fault, peer.contender), noBudget
		}
		results = append(results, r)
		twoMACs = max(twoMACs, muster.twoMACs())
	}
	failed, _ := s[plannedMove][0].requests()
	return append(results,
		result{"planned move: failed requests", float64(failed), 0, "requests"},
		result{"two MAC addresses answer, longest of all runs", twoMACs, linkBeat.Seconds(), "s"})
}
