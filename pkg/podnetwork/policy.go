package podnetwork

import (
	"cmp"
	_ "embed"
	"fmt"
	"strconv"
	"strings"

	"github.com/mustermetal/muster/pkg/cluster"
)

var (
	//go:embed enforcer.yaml
	enforcerManifest string
	//go:embed probes.yaml
	probePolicy string
)

// PolicyAddons returns the add-ons for NetworkPolicies in a cluster of this generation: flannel's
// enforcer if it is enabled, and a policy for the probe pods wherever policies are enforced.
//
// They wait for no rollout, because each agent checks the enforcer on its own node.
func (Generation) PolicyAddons(spec cluster.Spec) []cluster.Addon {
	n := spec.Network
	if !n.RunsPolicyEnforcer() && n.PodNetwork != cluster.PodNetworkCalico {
		return nil
	}
	var pods []string
	for _, p := range spec.Kubernetes.PodSubnets {
		pods = append(pods, fmt.Sprintf("{ipBlock: {cidr: %q}}", p))
	}
	// The policy comes first, so that an existing default-deny policy never applies to the probes alone.
	manifest := probePolicy
	if n.RunsPolicyEnforcer() {
		manifest += "---\n" + enforcerManifest
	}
	return []cluster.Addon{{Name: "muster-network-policy", Inline: strings.NewReplacer(
		"@PODS@", strings.Join(pods, ", "),
		"@IMAGE@", cmp.Or(n.NetworkPolicy.Image, cluster.NetworkPolicyImage().String()),
		"@METRICS@", strconv.Itoa(int(cluster.PolicyEnforcerListener().First)),
		"@ENDPOINT@", endpoint(spec.Kubernetes.Endpoint),
	).Replace(manifest)}}
}
