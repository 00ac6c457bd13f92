package main

import (
	"net/http"
	"testing"

	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/test/corporate"
)

func TestLockTrustsTheClustersCAs(t *testing.T) {
	ca, l := corporate.NewCA(t), corporate.Listen(t, 0)
	ca.Serve(t, l, http.NotFoundHandler())
	for pem, want := range map[string]bool{ca.PEM: true, corporate.NewCA(t).PEM: false} {
		s := newSource("")
		s.trust(cluster.Trust{CAs: []string{pem}})
		if _, err := s.http.Get("https://" + l.Addr().String()); (err == nil) != want {
			t.Errorf("trusted = %t, but got %v", want, err)
		}
	}
}
