package machine

import (
	"context"
	"errors"
	"slices"
	"testing"
	"testing/synctest"

	"github.com/mustermetal/muster/pkg/addons"
	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/member"
)

func TestEnforcerAndAddonsDoNotBlockEachOther(t *testing.T) {
	var spec cluster.Spec
	spec.Network.PodNetwork, spec.Network.NetworkPolicy.Enforce = cluster.PodNetworkFlannel, true
	todo := append(turns(spec, nil, []cluster.Addon{{Name: "own"}}, nil), policyTurns(spec)...)
	const applied, pending = member.AddonApplied, member.AddonPending
	for stuck, want := range map[string][]any{
		addons.PodNetwork:    {pending, pending, pending},
		addons.ConfigMap:     {applied, pending, applied},
		addons.NetworkPolicy: {applied, applied, pending},
	} {
		synctest.Test(t, func(t *testing.T) {
			late := errors.New("late")
			var got []any
			var problem error
			report := func(list []member.AddonStatus, err error) {
				got, problem = nil, err
				for _, a := range list {
					got = append(got, a.State)
				}
			}
			go runTurns(t.Context(), todo, report, func(ctx context.Context, one turn, report reportAddons) error {
				if one.configMap != stuck {
					report([]member.AddonStatus{{State: applied}}, nil)
					return nil
				}
				report([]member.AddonStatus{{State: pending}}, late)
				<-ctx.Done()
				return ctx.Err()
			})
			synctest.Wait()
			if !slices.Equal(got, want) || !errors.Is(problem, late) {
				t.Errorf("%s is stuck: got %v and the problem %v, want %v", stuck, got, problem, want)
			}
		})
	}
}
