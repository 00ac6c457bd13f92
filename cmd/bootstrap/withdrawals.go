package main

import (
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/mustermetal/muster/pkg/member"
)

// recentWithdrawal is how long status mentions an unplanned withdrawal after the address has returned.
const recentWithdrawal = time.Hour

// writeRecentWithdrawal mentions the last unplanned withdrawal of a server's Elastic IPs.
func writeRecentWithdrawal(w io.Writer, name string, all *member.Withdrawals, now time.Time) {
	if all == nil {
		return
	}
	for _, one := range slices.Backward(all.Last) {
		if !one.Planned && (one.Returned.IsZero() || now.Sub(one.Returned) < recentWithdrawal) {
			fmt.Fprintf(w, "%s: %s (unplanned withdrawals: %d; see bootstrap net status on that server)\n", name, describeWithdrawal(one), all.Unplanned)
			return
		}
	}
}

// writeWithdrawals lists the withdrawals that the speaker remembers.
func writeWithdrawals(w io.Writer, all *member.Withdrawals) {
	if all == nil {
		return
	}
	fmt.Fprintf(w, "unplanned withdrawals since the speaker started: %d\n", all.Unplanned)
	for _, one := range all.Last {
		fmt.Fprintln(w, describeWithdrawal(one))
	}
}

func describeWithdrawal(w member.Withdrawal) string {
	what, at := "withdrawn", w.Time.UTC().Format("Jan 2 15:04:05 UTC")
	if w.LastResort {
		what = "announced only as a last resort"
	}
	if w.Returned.IsZero() {
		return fmt.Sprintf("Elastic IP %s has been %s since %s: %s", w.Address, what, at, oneLine(w.Cause))
	}
	return fmt.Sprintf("Elastic IP %s was %s for %s on %s: %s", w.Address, what, w.Returned.Sub(w.Time).Round(100*time.Millisecond), at, oneLine(w.Cause))
}
