package config

import (
	"regexp"
	"testing"
	"time"

	"github.com/mustermetal/muster/pkg/layout"
	"github.com/mustermetal/muster/units"
)

// TestJoinUnitWaitsLongest: kubeadm says in which phase it gave up, systemd does not.
func TestJoinUnitWaitsLongest(t *testing.T) {
	unit := units.For(func(text string) string { return text })[layout.UnitKubeadmJoin]
	found := regexp.MustCompile(`(?m)^TimeoutStartSec=(\w+)$`).FindSubmatch(unit)
	if found == nil {
		t.Fatalf("no TimeoutStartSec:\n%s", unit)
	}
	limit, err := time.ParseDuration(string(found[1]))
	if err != nil {
		t.Fatal(err)
	}
	// How often a control plane that joins waits for each, one after the other, in
	// kubeadm 1.36 (cmd/kubeadm/app/cmd/phases/join, util/etcd). etcd's members are asked
	// twice for their health, each dead one for the whole time: two of five.
	const (
		apiCalls  = 4           // the configuration, where etcd is (twice), the label
		etcdCalls = 2 + 3 + 2*2 // members (twice); add, find and promote its own; health
	)
	var sum time.Duration
	for _, wait := range []struct {
		timeout string
		times   int
	}{
		{longTimeouts.Discovery, 1}, {longTimeouts.KubernetesAPICall, apiCalls}, {longTimeouts.EtcdAPICall, etcdCalls},
		{longTimeouts.KubeletHealthCheck, 1}, {longTimeouts.TLSBootstrap, 1}, {longTimeouts.ControlPlaneComponentHealthCheck, 1},
	} {
		one, err := time.ParseDuration(wait.timeout)
		if err != nil {
			t.Fatal(err)
		}
		sum += time.Duration(wait.times) * one
	}
	if limit <= sum {
		t.Errorf("the unit gives up after %s, kubeadm after %s", limit, sum)
	}
}
