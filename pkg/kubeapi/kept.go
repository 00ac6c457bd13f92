package kubeapi

import (
	"bytes"
	"slices"
	"sync"
	"time"
)

// Kept saves the TLS handshakes with an API server on the same machine, which are much of
// an idle agent's work. A nil one keeps nothing.
type Kept struct {
	mu     sync.Mutex
	access Access
	api    *API
}

// API is a client whose connection serves the next call too, until server or certificates change.
func (k *Kept) API(a Access) *API {
	if k == nil {
		return a.API()
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.api == nil || !k.access.same(a) {
		k.access, k.api = a, a.client(time.Minute)
	}
	return k.api
}

func (a Access) same(b Access) bool {
	return *a.Server == *b.Server && a.Roots.Equal(b.Roots) && (a.Client == nil) == (b.Client == nil) &&
		(a.Client == nil || slices.EqualFunc(a.Client.Certificate, b.Client.Certificate, bytes.Equal))
}
