package claim

import (
	"encoding/hex"
	"net/netip"
	"reflect"
	"slices"
	"strings"
	"testing"
)

var sample = Beat{
	Server: Server{ID{0xc1}, ID{0x11}, MAC{2, 0, 0, 0, 0, 7}, "cp1"}, Urgent: true,
	Entries: []Entry{{Hold, Firm, netip.MustParseAddr("192.0.2.50")}, {Left, Offered, netip.MustParseAddr("2001:db8::50")}},
}

// Processes of different releases exchange beats, so these bytes must not change.
func TestBeatFormat(t *testing.T) {
	id := strings.Repeat("00", 15)
	want := "4d4c4e4b" + "01" + "01" + "c1" + id + "11" + id + "020000000007" + "03637031" + "010404c0000232" + "04011020010db8000000000000000000000050"
	if got := hex.EncodeToString(sample.Datagrams()[0]); got != want {
		t.Errorf("got  %s\nwant %s", got, want)
	}
	mark := markOf(sample.Cluster, rank{Firm, score(sample.Instance, sample.Entries[0].Addr)})
	if got, want := hex.EncodeToString(mark[:]), "c10000000005a4b7d270ec0f7aa4"; got != want {
		t.Errorf("mark %s, want %s", got, want)
	}
}

func TestLargeBeatIsSplit(t *testing.T) {
	b := Beat{Server: sample.Server}
	b.Node = strings.Repeat("n", 63)
	for addr := sample.Entries[1].Addr; len(b.Entries) < 700; addr = addr.Next() {
		b.Entries = append(b.Entries, Entry{Hold, Firm, addr})
	}
	var got []Entry
	for _, datagram := range b.Datagrams() {
		part, err := ParseBeat(datagram)
		if err != nil || part.Server != b.Server {
			t.Fatalf("got %+v, %v", part.Server, err)
		}
		got = append(got, part.Entries...)
	}
	if !slices.Equal(got, b.Entries) {
		t.Errorf("got %d entries, want the %d that were sent", len(got), len(b.Entries))
	}
}

func TestInvalidBeats(t *testing.T) {
	good := sample.Datagrams()[0]
	with := func(offset int, value byte) []byte {
		b := slices.Clone(good)
		b[offset] = value
		return b
	}
	for name, data := range map[string][]byte{
		"empty": nil, "magic": with(0, 'X'), "version": with(4, 2), "multicast MAC": with(38, 1), "name length": with(44, 255),
		"name": with(45, '\n'), "kind": with(48, 9), "level": with(49, 5), "address length": with(50, 5),
		"truncated": good[:len(good)-1], "no entries": good[:48], "too large": slices.Concat(good, slices.Repeat(good[48:], 50)),
	} {
		if b, err := ParseBeat(data); err == nil {
			t.Errorf("%s: accepted as %+v", name, b)
		}
	}
}

func FuzzBeat(f *testing.F) {
	good := sample.Datagrams()[0]
	for _, size := range []int{0, headerSize, 48, 50, 55, len(good)} {
		f.Add(good[:size])
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		b, err := ParseBeat(data)
		if err != nil {
			return
		}
		if again, err := ParseBeat(b.Datagrams()[0]); err != nil || !reflect.DeepEqual(again, b) {
			t.Fatalf("%+v was encoded and parsed as %+v, %v", b, again, err)
		}
		m := New(Server{Cluster: b.Cluster, Instance: ID{0xff}})
		m.SetLink(MAC{2}, true, epoch)
		m.SetWants([]Want{{Addr: b.Entries[0].Addr, Elastic: true, Fit: true}}, epoch)
		for now := epoch; now.Sub(epoch) < 3*silence; now = now.Add(echo) {
			m.Tick(now)
			m.Hear(b, now, now)
		}
	})
}
