package main

import (
	"strings"
	"testing"

	"github.com/mustermetal/muster/pkg/member"
)

func TestDownloadsAreGroupedBySource(t *testing.T) {
	var out strings.Builder
	writeDownloads(&out, "w1", []member.Download{
		{Name: "containerd", From: "server 10.0.0.2", Waiting: true},
		{Name: "kubeadm", From: "server 10.0.0.2"},
		{Name: "kubelet", From: "server 10.0.0.2", Waiting: true},
		{Name: "runc", From: "http://10.0.0.9:8080"},
	})
	const want = `w1: downloading from http://10.0.0.9:8080: runc
w1: downloading from server 10.0.0.2: kubeadm
w1: waiting to download from server 10.0.0.2: containerd, kubelet
`
	if out.String() != want {
		t.Errorf("got\n%swant\n%s", &out, want)
	}
}
