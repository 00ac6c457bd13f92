package etcdsize

import (
	"testing"
	"time"
)

const mib = 1 << 20

func TestTimeout(t *testing.T) {
	for size, want := range map[int64]time.Duration{-1: time.Minute, 0: time.Minute, 240 * mib: 2 * time.Minute, 8192 * mib: 35*time.Minute + 8*time.Second} {
		if got := Timeout(time.Minute, size); got != want {
			t.Errorf("%d bytes: got %s, want %s", size, got, want)
		}
	}
}

func TestThresholds(t *testing.T) {
	for _, c := range []struct {
		name      string
		got, want bool
	}{
		{"79 % of the quota", NearQuota(79, 100), false},
		{"80 % of the quota", NearQuota(80, 100), true},
		{"no quota", NearQuota(80, 0), false},
		{"unknown size", Fragmented(0, 0), false},
		{"mostly free, but small", Fragmented(256*mib, mib), false},
		{"much free, but under a quarter", Fragmented(4000*mib, 3001*mib), false},
		{"a quarter and 256 MiB free", Fragmented(1024*mib, 768*mib), true},
	} {
		if c.got != c.want {
			t.Errorf("%s: got %t", c.name, c.got)
		}
	}
}
