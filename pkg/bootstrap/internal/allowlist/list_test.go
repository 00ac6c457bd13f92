package allowlist

import (
	"encoding/json"
	"fmt"
	"maps"
	"net/netip"
	"reflect"
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/mustermetal/muster/pkg/agent"
	"github.com/mustermetal/muster/pkg/member"
)

func instance(i int) string { return fmt.Sprintf("%032x", i+1) }
func address(i int) netip.Addr {
	return netip.AddrFrom4([4]byte{147, 75, byte(i / 250), byte(i%250 + 1)})
}

func entry(addresses ...int) (e agent.Allowed) {
	for _, i := range addresses {
		e.Addresses = append(e.Addresses, address(i))
	}
	return e
}

func TestEveryVersionCatchesUp(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		versions := []version{versionOf(agent.Allowlist{})}
		var history []change
		for _, drawn := range rapid.SliceOf(rapid.MapOf(rapid.IntRange(0, 3), rapid.IntRange(0, 2))).Draw(t, "lists") {
			list := agent.Allowlist{}
			for i, second := range drawn {
				list[instance(i)] = entry(i, second)
			}
			history = append(history, changeBetween(versions[len(versions)-1], versionOf(list)))
			versions = append(versions, versionOf(list))
		}
		current := versions[len(versions)-1]
		history = history[rapid.IntRange(0, len(history)).Draw(t, "forgotten"):]
		for _, v := range versions {
			if got, err := v.apply(replyFor(v.digest, current, history)); err != nil || !reflect.DeepEqual(got, current) {
				t.Fatalf("from %v: got %v, %v; want %v", v, got, err, current)
			}
		}
	})
}

func TestReplySizeDoesNotGrowWithTheCluster(t *testing.T) {
	list := agent.Allowlist{}
	for i := range 1000 {
		list[instance(i)] = entry(i)
	}
	was := versionOf(maps.Clone(list))
	list[instance(1000)] = entry(1000)
	is := versionOf(list)
	for _, known := range []version{was, is} {
		if data, err := json.Marshal(replyFor(known.digest, is, []change{changeBetween(was, is)})); err != nil || len(data) > 200 {
			t.Errorf("the reply has %d bytes: %v", len(data), err)
		}
	}
}

func TestInvalidRepliesAreRejected(t *testing.T) {
	own := versionOf(agent.Allowlist{instance(0): entry(0)})
	replies := map[string]agent.AllowlistReply{"wrong digest": {Digest: "other", Full: true}}
	for name, list := range map[string]agent.Allowlist{
		"no address":          {instance(1): {}},
		"too many addresses":  {instance(1): entry(1, 2, 3, 4, 5, 6, 7, 8, 9)},
		"unspecified address": {instance(1): {Addresses: []netip.Addr{netip.IPv4Unspecified()}}},
		"invalid instance":    {"w1": entry(1)},
	} {
		replies[name] = replyFor("", versionOf(list), nil)
	}
	for name, reply := range replies {
		if got, err := own.apply(reply); err == nil || got.digest != own.digest {
			t.Errorf("%s: %v, %v", name, got, err)
		}
	}
}

func TestDerive(t *testing.T) {
	row := member.Record{Inst: instance(0), Address: address(0), Role: member.Worker}
	removed := member.Record{Inst: instance(0), Address: address(0), Removed: true}
	list := func(addresses ...int) agent.Allowlist { return agent.Allowlist{instance(0): entry(addresses...)} }
	for name, tt := range map[string]struct {
		previous, reported agent.Allowlist
		records            []member.Record
		after              time.Duration
		want               []int
	}{
		"new member":                        {records: []member.Record{row}, want: []int{0}},
		"other addresses are kept":          {previous: list(0, 1), records: []member.Record{row}, after: time.Hour, want: []int{0, 1}},
		"a report replaces them":            {previous: list(0, 1), reported: list(0, 2), records: []member.Record{row}, want: []int{0, 2}},
		"a report cannot exceed the limit":  {reported: list(1, 2, 3, 4, 5, 6, 7, 8), records: []member.Record{row}, want: []int{0, 1, 2, 3, 4, 5, 6, 7}},
		"removed":                           {previous: list(0, 1), reported: list(0, 1), records: []member.Record{removed}},
		"address reused by a new instance":  {previous: list(0, 1), records: []member.Record{removed, {Inst: instance(1), Address: address(0)}}, want: []int{0}},
		"missing from a rebuilt directory":  {previous: list(0, 1), after: absenceGrace - time.Second, want: []int{0, 1}},
		"missing for longer than the grace": {previous: list(0, 1), after: absenceGrace},
	} {
		absent, now := map[string]time.Time{}, time.Unix(1, 0)
		got := derive(derive(tt.previous, tt.reported, tt.records, absent, now), nil, tt.records, absent, now.Add(tt.after))
		if !slices.Equal(got.Addresses(), entry(tt.want...).Addresses) {
			t.Errorf("%s: %v", name, got)
		}
	}
}
