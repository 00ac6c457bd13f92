package main

import (
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/mustermetal/muster/pkg/member"
)

func TestDoctorShowsTheRunbookEntryOfEachProblem(t *testing.T) {
	checks := []member.Check{
		{Name: "swap-on", State: member.CheckFail, Text: "swap is enabled, so the kubelet cannot start", Remedy: "Run swapoff -a."},
		{Name: "clock", State: member.CheckWarn, Code: "clock-not-synchronised", Text: "the clock is not synchronised", Remedy: "Configure NTP."},
		{Name: "kubelet", State: member.CheckOK, Text: "kubelet is running"},
	}
	for i, c := range checks {
		checks[i] = c.WithCode()
	}
	const want = `ok    kubelet              kubelet is running
warn  clock                the clock is not synchronised. Configure NTP.
                           see docs/runbook.md#clock-not-synchronised
fail  swap-on              swap is enabled, so the kubelet cannot start. Run
                           swapoff -a.
                           see docs/runbook.md#swap-on
3 checks: 1 ok, 1 warn, 1 fail
`
	var out strings.Builder
	writeChecks(&out, checks, true)
	if diff := cmp.Diff(want, out.String()); diff != "" {
		t.Errorf("(-want +got):\n%s", diff)
	}
}
