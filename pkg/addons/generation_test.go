package addons

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/member"
)

func TestClusterKeepsItsGeneration(t *testing.T) {
	// flannel's list contains its manifest. Calico's list is the same in every generation.
	for _, network := range []string{"flannel", "calico"} {
		render := func(generation int) ([]cluster.Addon, func(context.Context, cluster.Addon) ([]byte, error)) {
			manifest := fmt.Sprint("DaemonSet generation-", generation)
			addon := cluster.Addon{Name: network}
			if network == "flannel" {
				addon.Inline = manifest
			}
			return []cluster.Addon{addon}, func(context.Context, cluster.Addon) ([]byte, error) { return []byte(manifest), nil }
		}
		for _, formedBy := range []int{0, 1} {
			for _, interrupted := range []bool{false, true} {
				t.Run(fmt.Sprintf("%s, formed by generation %d, interrupted %t", network, formedBy, interrupted), func(t *testing.T) {
					synctest.Test(t, func(t *testing.T) {
						w, want := newWorld(), fmt.Sprint("DaemonSet generation-", formedBy)
						run := func(inst string, generation int, revision uint64, limit time.Duration) (last []member.AddonStatus) {
							ctx, cancel := context.WithTimeout(t.Context(), limit)
							defer cancel()
							k := Keeper{Cluster: w, Store: w, Inst: inst, First: inst == "cp1", Now: time.Now, Revision: revision, Generation: generation, Earlier: render}
							k.List, k.Fetch = render(generation)
							k.Run(ctx, func(list []member.AddonStatus, _ error) { last = list })
							return last
						}
						if interrupted {
							w.slow[want] = time.Minute
						}
						// cp2 is already waiting when cp1 creates the state.
						takeover := make(chan []member.AddonStatus)
						go func() { takeover <- run("cp2", 1, 0, time.Hour) }()
						synctest.Wait()
						run("cp1", formedBy, 0, time.Second)
						applied := []member.AddonStatus{{Name: network, State: member.AddonApplied}}
						for _, step := range []struct {
							name   string
							status []member.AddonStatus
						}{
							{"on another control plane", <-takeover},
							{"after an agent upgrade", run("cp1", 1, 0, time.Hour)},
							{"after an unrelated apply", run("cp1", 1, 1, time.Hour)},
							{"after a rollback", run("cp1", formedBy, 2, time.Hour)},
						} {
							if diff := cmp.Diff(applied, step.status); diff != "" {
								t.Errorf("status %s (-want +got):\n%s", step.name, diff)
							}
						}
						if diff := cmp.Diff([]string{want}, w.applied); diff != "" {
							t.Errorf("applied manifests (-want +got):\n%s", diff)
						}
					})
				})
			}
		}
	}
}
