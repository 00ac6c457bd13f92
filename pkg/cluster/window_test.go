package cluster

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"
)

// shows reports whether a clock that shows this local time is in the window.
func (w Window) shows(local time.Time) bool {
	on := func(day time.Weekday) bool { return len(w.Days) == 0 || slices.Contains(w.Days, weekdays[day]) }
	clock, today := local.Format(timeOfDay), local.Weekday()
	if w.From < w.To {
		return on(today) && w.From <= clock && clock < w.To
	}
	return on(today) && w.From <= clock || on((today+6)%7) && clock < w.To
}

// Around every change of offset, a window is open exactly while the local clock is in it, and the
// time that Opens announces is the first at which it is.
func TestWindowFollowsTheLocalClock(t *testing.T) {
	const step = 15 * time.Minute
	random := rand.New(rand.NewPCG(1, 2))
	for name, year := range map[string]int{
		"America/New_York":    2027,
		"Europe/Berlin":       2027,
		"Europe/Dublin":       2040, // negative daylight saving; a leap year beyond the zone's table
		"America/Santiago":    2027, // changes at midnight
		"America/Havana":      2027,
		"Australia/Lord_Howe": 2027, // by 30 minutes
		"Antarctica/Troll":    2027, // by two hours
		"Pacific/Chatham":     2027, // at 02:45
		"Africa/Casablanca":   2022, // for Ramadan
		"Pacific/Apia":        2011, // skipped December 30
	} {
		zone, err := time.LoadLocation(name)
		if err != nil {
			t.Fatal(err)
		}
		changes := []time.Time{time.Date(year, 12, 31, 12, 0, 0, 0, zone)}
		for at := time.Date(year, 1, 1, 0, 0, 0, 0, zone); at.Year() == year; at = at.Add(step) {
			_, before := at.Zone()
			if _, after := at.Add(step).Zone(); after != before {
				changes = append(changes, at.Add(step))
			}
		}
		if len(changes) < 3 {
			t.Fatalf("%s changes its offset %d times in %d", name, len(changes)-1, year)
		}
		for _, change := range changes {
			near := func() string {
				minutes := (change.Hour()*60 + 24*60 + 15*(random.IntN(25)-12)) % (24 * 60)
				return fmt.Sprintf("%02d:%02d", minutes/60, minutes%60)
			}
			for i := range 12 {
				w := Window{From: near(), To: near(), Zone: name}
				if i%3 > 0 { // the day of the change, or the day before
					w.Days = []string{weekdays[(int(change.Weekday())+8-i%3)%7]}
				}
				var want time.Time
				for now := change.Add(-5 * time.Hour); now.Before(change.Add(5 * time.Hour)); now = now.Add(step) {
					for want.Before(now) || !w.shows(want) {
						if want = want.Add(step); want.Before(now) {
							want = now
						}
					}
					open, next, err := Upkeep{Window: []Window{w}}.Opens(now.UTC())
					if err != nil || open != w.shows(now) || !next.Equal(want) {
						t.Fatalf("%+v at %s: open %t, next at %s, %v; want it to open at %s", w, now, open, next, err, want)
					}
				}
			}
		}
	}
}
