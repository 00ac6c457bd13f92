package machine

import (
	"cmp"
	"context"
	"log/slog"
	"slices"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/mustermetal/muster/pkg/addons"
	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/internal/enforcer"
	"github.com/mustermetal/muster/pkg/layout"
	"github.com/mustermetal/muster/pkg/member"
	"github.com/mustermetal/muster/pkg/podnetwork"
)

// policyTurns returns the turn for NetworkPolicies, if muster installs the pod network. With an empty
// list, the turn removes an enforcer that was enabled before.
func policyTurns(spec cluster.Spec) []turn {
	if _, ours := podnetwork.Addon(spec); !ours {
		return nil
	}
	render := func(generation int) ([]cluster.Addon, fetchAddon) {
		return podnetwork.Generation(generation).PolicyAddons(spec), addonFetcher(spec)
	}
	t := turn{configMap: addons.NetworkPolicy, generation: int(podnetwork.Latest), earlier: render}
	t.list, t.fetch = render(t.generation)
	return []turn{t}
}

type reportAddons = func([]member.AddonStatus, error)

// runTurns runs the first turn, which is the pod network if there is one, and then the others
// concurrently: the enforcer and the cluster file's add-ons must not delay each other.
func runTurns(ctx context.Context, todo []turn, report reportAddons, run func(context.Context, turn, reportAddons) error) error {
	var mu sync.Mutex
	lists, problems := make([][]member.AddonStatus, len(todo)), make([]error, len(todo))
	for i, t := range todo {
		for _, addon := range t.list {
			lists[i] = append(lists[i], member.AddonStatus{Name: addon.Name, State: member.AddonPending})
		}
	}
	runOne := func(ctx context.Context, i int) error {
		return run(ctx, todo[i], func(list []member.AddonStatus, problem error) {
			mu.Lock()
			defer mu.Unlock()
			lists[i], problems[i] = list, problem
			report(slices.Concat(lists...), cmp.Or(problems...))
		})
	}
	if err := runOne(ctx, 0); err != nil {
		return err
	}
	group, ctx := errgroup.WithContext(ctx)
	for i := 1; i < len(todo); i++ {
		group.Go(func() error { return runOne(ctx, i) })
	}
	return group.Wait()
}

// trackEnforcer only logs a failure, because the rules of a stopped enforcer accept every packet.
func trackEnforcer(ctx context.Context, spec cluster.Spec, log *slog.Logger) {
	if err := enforcer.Track(ctx, layout.PolicyEnforcer, spec.Network.RunsPolicyEnforcer()); err != nil {
		log.Warn("cannot track or remove the rules of kube-network-policies", "error", err)
	}
}
