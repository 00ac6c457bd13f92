package main

import (
	"strings"
	"testing"

	"github.com/mustermetal/muster/pkg/cli"
)

func TestApplyShowsControlPlaneWarnings(t *testing.T) {
	const file = `apiVersion: muster/v1alpha1
kind: Cluster
metadata: {name: lab}
spec:
  id: 5b0c6d1f9e2a47b88c3d4e5f60718293
  platform: nocloud
  servers: {expect: 1, controlPlanes: 1}
  kubernetes:
    version: v1.36.3
    etcd: {extraArgs: [{name: auto-compaction-retention, value: 1day}]}
`
	var stderr strings.Builder
	_, err := readBundle(cli.Streams{In: strings.NewReader(file), Err: &stderr}, "-", "")
	if err != nil || !strings.Contains(stderr.String(), `cannot start with "1day"`) {
		t.Errorf("got %v, and this output:\n%s", err, &stderr)
	}
}
