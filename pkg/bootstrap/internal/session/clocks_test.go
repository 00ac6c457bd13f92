package session

import (
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/mustermetal/muster/pkg/cluster"
)

func seconds(values ...int) []time.Duration {
	var out []time.Duration
	for _, v := range values {
		out = append(out, time.Duration(v)*time.Second)
	}
	return out
}

// Covers each policy, with and without NTP.
func TestClockProblem(t *testing.T) {
	const (
		long   = ntpTimeout
		differ = "the clock differs by 1h0m0s from the median of 4 servers (maximum: 5s); set it with timedatectl set-time, or fix NTP"
	)
	hour := seconds(0, 3600, 3601, 3599)
	tests := []struct {
		name    string
		policy  string
		synced  bool
		waited  time.Duration
		offsets []time.Duration
		quorum  int
		want    string
	}{
		{"sync, synchronised", cluster.TimeSync, true, 0, nil, 3, ""},
		{"sync, not, forever", cluster.TimeSync, false, 100 * long, seconds(0, 0, 0), 3,
			"the clock is not synchronised by NTP (spec.time.require: sync); fix NTP (see timedatectl), or set spec.time.require: auto"},
		{"auto, synchronised: peers are not asked", cluster.TimeAuto, true, 0, hour, 3, ""},
		{"auto, not, at once", cluster.TimeAuto, false, 0, seconds(0, 0, 0), 3,
			"the clock is not synchronised by NTP yet; after 1m0s it will be compared with the clocks of other servers instead (spec.time.require: auto)"},
		{"auto, not, a moment before", cluster.TimeAuto, false, long - 1500*time.Millisecond, seconds(0, 0, 0), 3,
			"the clock is not synchronised by NTP yet; after 1m0s it will be compared with the clocks of other servers instead (spec.time.require: auto)"},
		{"auto, not, timed out, peers agree", cluster.TimeAuto, false, long, seconds(0, 3, -2), 3, ""},
		{"auto, not, timed out, peers differ", cluster.TimeAuto, false, long, hour, 3, differ},
		{"auto, not, timed out, too few", cluster.TimeAuto, false, long, seconds(0, 0), 3,
			"not enough servers reported their time to verify the clock: got 2, need 3"},
		{"peers, agree", cluster.TimePeers, false, 0, seconds(0, 5, 5), 3, ""},
		{"peers, just too far", cluster.TimePeers, false, 0, seconds(0, 6, 6), 3,
			"the clock differs by 6s from the median of 3 servers (maximum: 5s); set it with timedatectl set-time, or fix NTP"},
		{"peers, behind", cluster.TimePeers, false, 0, seconds(0, -3600, -3600), 3,
			"the clock differs by 1h0m0s from the median of 3 servers (maximum: 5s); set it with timedatectl set-time, or fix NTP"},
		{"peers, synchronised but alone with it", cluster.TimePeers, true, 0, hour, 3, differ},
		{"peers, one liar is outvoted", cluster.TimePeers, false, 0, seconds(0, 1, 36000), 3, ""},
		{"peers, a single server", cluster.TimePeers, false, 0, seconds(0), 1, ""},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			clock := ClockReading{Synced: tt.synced, Waited: tt.waited, Offsets: tt.offsets}
			if got := clock.Problem(tt.policy, tt.quorum); got != tt.want {
				t.Errorf("got:  %s\nwant: %s", got, tt.want)
			}
			if !clock.NeedsPeers(tt.policy) {
				clock.Offsets = nil
				if got := clock.Problem(tt.policy, tt.quorum); got != tt.want {
					t.Errorf("NeedsPeers is false, but without offsets the result is: %s", got)
				}
			}
		})
	}
}

// Covers the clock check for a server that joins a formed cluster.
func TestJoinProblem(t *testing.T) {
	const differ = "the clock differs by 1h0m0s from the median of "
	for _, tt := range []struct {
		name    string
		policy  string
		synced  bool
		offsets []time.Duration
		want    string // the beginning
	}{
		{"sync, synchronised", cluster.TimeSync, true, nil, ""},
		{"sync, not", cluster.TimeSync, false, seconds(0), "the clock is not synchronised by NTP (spec.time.require: sync)"},
		{"auto, synchronised", cluster.TimeAuto, true, nil, ""},
		{"auto, not, agrees at once", cluster.TimeAuto, false, seconds(-4), ""},
		{"auto, not, behind the only one", cluster.TimeAuto, false, seconds(3600), differ + "1 servers"},
		{"auto, not, ahead of the only one", cluster.TimeAuto, false, seconds(-3600), differ + "1 servers"},
		{"auto, not, one of two is wrong", cluster.TimeAuto, false, seconds(3600, 0), ""},
		{"auto, not, one of three agrees", cluster.TimeAuto, false, seconds(3600, 0, 3600), differ + "3 servers"},
		{"peers, synchronised, and they differ", cluster.TimePeers, true, seconds(3600, 3600), differ + "2 servers"},
		{"peers, no answer", cluster.TimePeers, false, nil, "not enough servers reported their time to verify the clock: got 0, need 1"},
	} {
		clock := joiningClock(tt.synced)
		clock.Offsets = tt.offsets
		if got := clock.joinProblem(tt.policy); !strings.HasPrefix(got, tt.want) || tt.want == "" && got != "" {
			t.Errorf("%s: %q, expected %q", tt.name, got, tt.want)
		}
	}
}

// A server that agrees with the majority passes, whatever the other clocks report and in whatever order
// they respond.
func TestClockMajority(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		n := rapid.IntRange(1, 21).Draw(t, "n")
		liars := rapid.IntRange(0, (n-1)/2).Draw(t, "liars")
		offsets := []time.Duration{0}
		for range n - 1 - liars {
			offsets = append(offsets, time.Duration(rapid.Int64Range(int64(-maxClockOffset), int64(maxClockOffset)).Draw(t, "near")))
		}
		for range min(liars, n-1) {
			offsets = append(offsets, time.Duration(rapid.Int64().Draw(t, "far")))
		}
		seed := rapid.Uint64().Draw(t, "order")
		rand.New(rand.NewPCG(seed, 0)).Shuffle(len(offsets), func(i, j int) { offsets[i], offsets[j] = offsets[j], offsets[i] })
		before := append([]time.Duration(nil), offsets...)
		if got := (ClockReading{Offsets: offsets}).Problem(cluster.TimePeers, len(offsets)); got != "" {
			t.Fatalf("%d of %d clocks lie: %s", liars, n, got)
		}
		for i := range offsets {
			if offsets[i] != before[i] {
				t.Fatal("the caller's list was changed")
			}
		}
	})
}

func TestRenewalClock(t *testing.T) {
	for name, c := range map[string]struct {
		others []time.Duration
		want   string
	}{
		"no server responds":       {nil, "no other server is reachable"},
		"all agree":                {[]time.Duration{-time.Minute, 0, time.Minute}, ""},
		"one of two is wrong":      {[]time.Duration{0, time.Hour}, ""},
		"two of three are wrong":   {[]time.Duration{0, time.Hour, -time.Hour}, "this server's clock"},
		"seven minutes ahead":      {[]time.Duration{-7 * time.Minute, -7 * time.Minute, -7 * time.Minute}, "off by 7m0s"},
		"two years behind":         {[]time.Duration{2 * 365 * 24 * time.Hour, 2 * 365 * 24 * time.Hour}, "off by 17520h0m0s"},
		"a second over the minute": {[]time.Duration{61 * time.Second}, "off by 1m1s"},
	} {
		t.Run(name, func(t *testing.T) {
			if got := (ClockReading{Offsets: c.others}).RenewalProblem(); !strings.Contains(got, c.want) || c.want == "" && got != "" {
				t.Errorf("got %q, expected %q", got, c.want)
			}
		})
	}
	for _, alone := range []ClockReading{{Synced: true}, {Waited: clockSyncTimeout}} {
		if got := alone.RenewalProblem(); got != "" {
			t.Errorf("%+v: %s", alone, got)
		}
	}
}
