package doctor

import (
	"context"
	"os"

	"github.com/mustermetal/muster/pkg/internal/enforcer"
	"github.com/mustermetal/muster/pkg/member"
)

func (s Server) networkPolicy(ctx context.Context) member.Check {
	if s.Role == member.NoRole {
		return noNode
	}
	if !s.Cluster.Spec.Network.RunsPolicyEnforcer() || s.Enforcer == nil {
		return notChecked("network.networkPolicy.enforce is not set")
	}
	state, err := s.Enforcer(ctx)
	if err != nil {
		return warn("Run bootstrap doctor as root, on a kernel with nf_tables.", "cannot tell whether NetworkPolicies are enforced: %v", err)
	}
	const (
		problem = "NetworkPolicies are not enforced: "
		effect  = "The node does not filter its pods' traffic. "
		// The status line may be about several servers, so the command does not name one.
		restart = "crictl stop $(crictl ps -q --name kube-network-policies)"
		modules = "modprobe -a nft_queue nfnetlink_queue"
		kernel  = "If modprobe fails, install a kernel with CONFIG_NFT_QUEUE, or set network.networkPolicy.enforce: false."
	)
	_, err = os.Stat(s.path("/sys/module/nft_queue"))
	switch loaded := err == nil; {
	case state.Stuck:
		return fail(effect+"Check the server's load. To restart it, run "+restart+" on the server.",
			problem+"kube-network-policies is not reading its queue, so new connections bypass it")
	case state.Listening && state.Rules:
		return ok("NetworkPolicies are enforced")
	case !state.Listening:
		return fail(effect+"Check its pod with kubectl -n kube-system describe pods -l app=kube-network-policies. If the pod is running, read its log, and run "+modules+". "+kernel,
			problem+"kube-network-policies is not running, or cannot reach the API server or open its netfilter queue")
	case loaded:
		return fail(effect+"A firewall reload may have deleted it. To restore it, run "+restart+" on the server.",
			problem+"the nftables table inet %s is missing or empty", enforcer.Table)
	}
	// A built-in nft_queue does not appear in /sys/module either.
	return fail(effect+"A firewall reload may have deleted it. On the server, run "+modules+", then "+restart+". "+kernel,
		problem+"the nftables table inet %s is missing or empty, and the kernel may lack the module nft_queue", enforcer.Table)
}
