package bootstrap

import (
	"testing"
	"time"
)

// A worker's balancer cannot tell that a ready API server has another cluster's data, so the control
// plane must stop it without waiting for the periodic comparison.
func TestDivergedEtcdLeavesLocalEndpoint(t *testing.T) {
	inLocalWorld(t, 3, 1, func(t *testing.T, w *world) {
		w.form()
		cp1 := w.named("cp1")
		etcd := fakeUpkeep{cp1}
		for range 2 { // the periodic comparison can coincide with only one round
			_ = etcd.do("", func(*upkept) { cp1.setHealthy(false) })
			w.pass(10 * time.Second)
			_ = etcd.do("", func(u *upkept) { u.differs = "it belongs to another etcd cluster"; cp1.setHealthy(true) })
			if w.pass(3 * time.Second); etcd.get().differs != "" {
				t.Fatal("the API server is still serving another cluster's data")
			}
		}
	})
}
