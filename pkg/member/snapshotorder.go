package member

import (
	"slices"
	"time"
)

// SnapshotClockTolerance is how far clocks may differ before the date of a snapshot is doubted.
const SnapshotClockTolerance = 10 * time.Minute

// InFuture reports whether a snapshot is dated after now. Its age is unknown then, and it must
// not count as recent.
func (s Snapshot) InFuture(now time.Time) bool { return s.Time.After(now.Add(SnapshotClockTolerance)) }

// SnapshotOrder returns a comparison that sorts these snapshots newest first, and misdated ones last.
//
// A snapshot is misdated if it is in the future and an earlier one has a higher revision.
// Neither sign is enough alone: the reader's own clock may be behind, and a restore by hand
// takes revisions back.
func SnapshotOrder(all []Snapshot, now time.Time) func(a, b Snapshot) int {
	misdated := map[string]int{} // 1 or 0, by sha256
	for _, s := range all {
		if s.InFuture(now) && slices.ContainsFunc(all, func(o Snapshot) bool { return o.Time.Before(s.Time) && o.Revision > s.Revision }) {
			misdated[s.SHA256] = 1
		}
	}
	return func(a, b Snapshot) int {
		if order := misdated[a.SHA256] - misdated[b.SHA256]; order != 0 {
			return order
		}
		return b.Time.Compare(a.Time)
	}
}
