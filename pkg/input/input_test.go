package input

import (
	"crypto/rand"
	"errors"
	"fmt"
	"net/netip"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"
)

// parses compares each result, or "error", with its expected text.
func parses[T any](t *testing.T, parse func(string) (T, error), cases map[string]string) {
	t.Helper()
	for text, want := range cases {
		value, err := parse(text)
		got := fmt.Sprint(value)
		if err != nil {
			got = "error"
		}
		if got != want {
			t.Errorf("%q is %s (%v), want %s", text, got, err, want)
		}
	}
}

func TestDuration(t *testing.T) {
	parses[time.Duration](t, Duration, map[string]string{
		"0": "0s", "-5m": "-5m0s", "1h30m": "1h30m0s", "1d": "24h0m0s", "1w 2D": "216h0m0s", " 90 Minutes ": "1h30m0s", "1.5d": "36h0m0s", "2H": "2h0m0s", "010d": "240h0m0s",
		"1h, 30m": "1h30m0s", "PT10M": "10m0s", "P1DT2H": "26h0m0s", "Daily": "24h0m0s", "P1M": "error", "P": "error", "1,5h": "error",
		"": "error", "5": "error", "1M": "error", "1y": "error", "d": "error", "1d5": "error", "99999999w": "error",
	})
}

func TestSize(t *testing.T) {
	parses(t, Size, map[string]string{
		"100": "100", "100B": "100", "8Gi": "8589934592", "8 GiB": "8589934592", "8gb": "8000000000", "1.5k": "1500",
		"": "error", "-1": "error", "8Gx": "error", "8G 1M": "error", "99999999999Ti": "error",
	})
	for bytes, want := range map[int64]string{0: "0 bytes", 1025: "1025 bytes", 4096: "4 KiB", 16 << 20: "16 MiB"} {
		if got := FormatSize(bytes); got != want {
			t.Errorf("%d is %q, want %q", bytes, got, want)
		}
	}
}

func TestPrefix(t *testing.T) {
	parses(t, Prefix, map[string]string{
		"10.0.0.5/24": "10.0.0.5/24", "10.0.0.5 / 24": "10.0.0.5/24", "10.0.0.5/255.255.255.0": "10.0.0.5/24", "10.0.0.5 255.255.0.0": "10.0.0.5/16", "FD00::5/ffff:ffff::": "fd00::5/32",
		"10.0.0.5": "error", "10.0.0.5 24": "error", "10.0.0.5/255.0.255.0": "error", "10.0.0.5 10.0.0.6": "error", "fd00::5/255.255.255.0": "error",
	})
}

func TestRange(t *testing.T) {
	parses(t, Range, map[string]string{
		"10.0.0.10-10.0.0.20": "[10.0.0.10/31 10.0.0.12/30 10.0.0.16/30 10.0.0.20/32]", "10.0.0.8 - 15": "[10.0.0.8/29]", "fd00::10-fd00::1f": "[fd00::10/124]",
		"0.0.0.0-255.255.255.255": "[0.0.0.0/0]", "10.0.0.9-10.0.0.8": "error", "10.0.0.1-fd00::1": "error", "10.0.0.1": "error", "10.0.0.1-256": "error",
	})
}

func TestRangeCoversExactlyItsAddresses(t *testing.T) {
	at := func(n uint16) netip.Addr { return netip.AddrFrom4([4]byte{255, 255, byte(n >> 8), byte(n)}) }
	rapid.Check(t, func(t *rapid.T) {
		first := rapid.Uint16().Draw(t, "first")
		last := rapid.Uint16Min(first).Draw(t, "last")
		prefixes, err := Range(fmt.Sprintf("%s-%s", at(first), at(last)))
		next := int(first)
		for _, p := range prefixes {
			if p != p.Masked() || p.Addr() != at(uint16(next)) {
				t.Fatalf("%v has a gap or host bits at %s", prefixes, p)
			}
			next += 1 << (32 - p.Bits())
		}
		if err != nil || next != int(last)+1 {
			t.Fatalf("%v, %v", prefixes, err)
		}
	})
}

func TestReadStopsAtTheLimit(t *testing.T) {
	if data, err := Read("pipe", strings.NewReader("1234"), 4); err != nil || string(data) != "1234" {
		t.Errorf("at the limit: %q, %v", data, err)
	}
	if _, err := Read("pipe", rand.Reader, 1<<10); !errors.Is(err, ErrTooLarge) || !strings.Contains(err.Error(), "pipe exceeds the size limit of 1 KiB") {
		t.Errorf("endless input: %v", err)
	}
}
