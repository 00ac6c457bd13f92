package main

import (
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/mustermetal/muster/pkg/member"
)

func TestRecentWithdrawal(t *testing.T) {
	at := time.Date(2026, 12, 22, 12, 0, 0, 0, time.UTC)
	for _, tc := range []struct {
		w     member.Withdrawal
		later time.Duration
		want  string
	}{
		{member.Withdrawal{Returned: at.Add(4600 * time.Millisecond)}, time.Minute, "cp1: Elastic IP 192.0.2.1 was withdrawn for 4.6s on Dec 22 12:00:00 UTC: refused"},
		{member.Withdrawal{LastResort: true}, 2 * time.Hour, "has been announced only as a last resort since Dec 22 12:00:00 UTC: refused"},
		{member.Withdrawal{Returned: at.Add(time.Second)}, 2 * time.Hour, ""},
		{member.Withdrawal{Planned: true}, time.Minute, ""},
	} {
		tc.w.Address, tc.w.Time, tc.w.Cause = netip.MustParseAddr("192.0.2.1"), at, "refused"
		var out strings.Builder
		writeRecentWithdrawal(&out, "cp1", &member.Withdrawals{Unplanned: 1, Last: []member.Withdrawal{tc.w}}, at.Add(tc.later))
		if got := out.String(); !strings.Contains(got, tc.want) || (got == "") != (tc.want == "") {
			t.Errorf("%+v: got %q, want %q", tc.w, got, tc.want)
		}
	}
}
