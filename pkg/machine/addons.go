package machine

import (
	"context"
	"errors"
	"net/netip"
	"path/filepath"
	"slices"
	"time"

	"github.com/mustermetal/muster/pkg/addons"
	"github.com/mustermetal/muster/pkg/bootstrap"
	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/layout"
	"github.com/mustermetal/muster/pkg/machine/internal/flannel"
	"github.com/mustermetal/muster/pkg/member"
	"github.com/mustermetal/muster/pkg/plan"
	"github.com/mustermetal/muster/pkg/podnetwork"
)

// addOns applies the add-ons through the API server of this server.
type addOns struct {
	list       []cluster.Addon
	revision   uint64       // of the spec that has it
	spec       cluster.Spec // the cluster's, which this server's own file may differ from
	kubernetes kubernetes
}

func (a addOns) Run(ctx context.Context, self bootstrap.Self, first bool, report func([]member.AddonStatus, error)) error {
	a.spec.Artifacts = a.kubernetes.Cluster.Spec.Artifacts // mirrors are in no revision
	a.spec.Proxy, a.spec.Trust = a.kubernetes.Cluster.Spec.Proxy, a.kubernetes.Cluster.Spec.Trust
	pins := slices.Concat(a.kubernetes.Cluster.Runtime, a.kubernetes.Cluster.Lock) // the first match wins
	todo := append(turns(a.spec, pins, a.list, flannel.Client(openAdminAPI)), policyTurns(a.spec)...)
	return runTurns(ctx, todo, report, func(ctx context.Context, t turn, report reportAddons) error {
		k := addons.Keeper{
			List: t.list, Revision: a.revision, Fetch: t.fetch, Inst: self.Inst, First: first, Now: time.Now,
			Generation: t.generation, Earlier: t.earlier,
			ConfigMap: t.configMap, Store: addonState{a.kubernetes, t.configMap},
			Cluster: addons.Kubectl{
				Program: filepath.Join(ownPrefix().Bin(), "kubectl"), Kubeconfig: layout.AdminConf, CacheDir: layout.KubectlCache,
				Server: "https://" + netip.AddrPortFrom(self.Node.Private, plan.APIServerPort).String(),
			},
		}
		return k.Run(ctx, report)
	})
}

// turn is a list of add-ons with the ConfigMap that keeps its state.
type turn struct {
	configMap string
	list      []cluster.Addon
	fetch     fetchAddon
	// generation and earlier are set for the pod network; see addons.Keeper.
	generation int
	earlier    func(generation int) ([]cluster.Addon, fetchAddon)
}

type fetchAddon = func(context.Context, cluster.Addon) ([]byte, error)

// turns are the pod network that muster installs, and the add-ons of the cluster file. They
// are apart because a control plane takes away what its list no longer holds: one whose
// cluster file lacks podNetwork, or whose agent does not know it, must not take away the
// network of all pods.
func turns(spec cluster.Spec, lock []cluster.Pin, list []cluster.Addon, api flannel.API) []turn {
	own := turn{configMap: addons.ConfigMap, list: list, fetch: addonFetcher(spec)}
	if _, ours := podnetwork.Addon(spec); !ours {
		return []turn{own}
	}
	render := func(generation int) ([]cluster.Addon, fetchAddon) {
		g := podnetwork.Generation(generation)
		addon, _ := g.Addon(spec)
		// The list must be the same on all control planes, whose lock files may differ: images
		// get their digests last.
		return []cluster.Addon{addon}, func(ctx context.Context, a cluster.Addon) ([]byte, error) {
			if spec.Network.PodNetwork == cluster.PodNetworkCalico {
				return fetchCalico(ctx, g, a, spec, lock)
			}
			return flannel.KeepImages(ctx, api, g.Manifest(spec, lock))
		}
	}
	network := turn{configMap: addons.PodNetwork, generation: int(podnetwork.Latest), earlier: render}
	network.list, network.fetch = render(network.generation)
	return []turn{network, own}
}

// fetchCalico asks one mirror after the other for Calico's manifest, and configures it.
func fetchCalico(ctx context.Context, g podnetwork.Generation, a cluster.Addon, spec cluster.Spec, lock []cluster.Pin) ([]byte, error) {
	var errs []error
	for _, a.URL = range spec.CalicoManifest() {
		published, err := addonFetcher(spec)(ctx, a)
		if err == nil {
			return g.Calico(published, spec, lock)
		}
		errs = append(errs, err)
	}
	return nil, errors.Join(errs...)
}

// addonState keeps the state of the add-ons in a ConfigMap.
type addonState struct {
	kubernetes kubernetes
	configMap  string
}

const addonStateKey = "state"

func (s addonState) Load(ctx context.Context) (text, version string, err error) {
	data, version, err := s.kubernetes.ConfigMap(ctx, s.configMap)
	return data[addonStateKey], version, err
}

func (s addonState) Save(ctx context.Context, text, version string) (next string, err error) {
	return s.kubernetes.WriteConfigMap(ctx, s.configMap, map[string]string{addonStateKey: text}, version)
}
