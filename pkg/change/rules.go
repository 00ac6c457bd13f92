package change

import "strings"

// rule is what a change of one field means.
type rule struct {
	effect Effect
	why    string
}

// rules has every field of the cluster file, lists with [] behind them; .* stands for all
// that is below one. Of a list of mappings the rule at [] is about an element that comes or
// goes. A test holds it to the types, so that whoever adds a field thinks of those that have
// it not.
var rules = table([]group{
	{NewCluster, "a different file format requires a different muster release", `apiVersion kind`},
	{NewCluster, "the cluster name is also used in kubeconfigs", `metadata.name`},
	{NewCluster, "identifies the cluster: servers with a different ID cannot join", `spec.id`},
	{NewCluster, "servers with different secrets cannot communicate; use `bootstrap rotate` to change the secret on running servers", `secret`},
	{NewCluster, "used only for the vote that formed the cluster; add servers with `userdata render --join`",
		`spec.servers.expect spec.servers.quorum spec.servers.electors`},
	{NewCluster, "used only before the first control plane is created", `spec.time.require`},
	{NewServers, "set on each server by `bootstrap rotate`", `acceptSecret`},
	{NewCluster, "embedded in certificates, kubeconfigs and the cluster state",
		`spec.kubernetes.endpoint.address spec.kubernetes.endpoint.external spec.kubernetes.endpoint.local spec.kubernetes.podSubnets spec.kubernetes.serviceSubnets spec.kubernetes.dnsDomain`},
	{NewCluster, "a node keeps the pod range that it was allocated when it joined", `spec.kubernetes.nodePrefixLength.*`},
	{NewCluster, "used only by kubeadm init", `spec.kubernetes.skipPhases`},
	{NewCluster, "pods would lose connectivity: their addresses and routes belong to the current pod network", `spec.network.podNetwork spec.network.podEncryption`},
	{NewCluster, "the servers' addresses are stored in certificates, etcd and the directory", `spec.network.nodeAddress`},
	{Apply, restartsNodes, `spec.kubernetes.kubelet spec.kubernetes.kubeProxy spec.kubernetes.featureGates configurationRevision`},
	{Apply, restartsControlPlanes,
		`spec.kubernetes.imageRepository spec.kubernetes.apiServer.* spec.kubernetes.controllerManager.*
		spec.kubernetes.scheduler.* spec.kubernetes.etcd.* spec.kubernetes.audit.*`},
	{Apply, "control planes add new names to their API server certificates, one at a time; removed names stay in the certificates", `spec.kubernetes.certSANs`},
	{Apply, "written to a file on each control plane; the API server reloads the file within a minute", `spec.kubernetes.oidc.*`},
	{NewCluster, "all servers must use the same ports at the same time, and the directory's port is stored in the address of each replica",
		`spec.ports.gossip spec.ports.agents spec.ports.enrolment spec.ports.directory spec.ports.link`},

	{NewServers, "installed at first boot; existing servers are not changed",
		`lock[] lock[].name lock[].version lock[].urls lock[].amd64.sha256 lock[].amd64.size lock[].arm64.sha256 lock[].arm64.size
		spec.artifacts.mirrors spec.artifacts.architectures
		spec.artifacts.versions.agent spec.artifacts.versions.containerd spec.artifacts.versions.runc spec.artifacts.versions.cniPlugins spec.artifacts.versions.crictl spec.artifacts.versions.flannel
		spec.artifacts.images[] spec.artifacts.images[].name spec.artifacts.images[].urls`},
	{NewServers, "`bootstrap apply` upgrades the cluster if the lock file next to the cluster file pins this version: run `userdata lock`", `spec.kubernetes.version`},
	{Apply, "servers download these artifacts immediately, in preparation for the upgrade to spec.kubernetes.version", `programs[] programs[].*`},
	{Apply, "servers that run another version install this one in turn, control planes first", `runtime[] runtime[].*`},
	{NewServers, "passed to the kubelet when a server joins; on existing servers, edit /var/lib/kubelet/kubeadm-flags.env", `spec.kubernetes.cloudProvider`},
	{NewServers, "used only by `userdata check`", `spec.kubernetes.cloudController.addon spec.kubernetes.cloudController.manual`},
	{NewServers, "used only by kubeadm init and kubeadm join", `spec.kubernetes.ignorePreflightErrors`},
	{NewServers, "a server's role is assigned when it joins and does not change",
		`spec.servers.eligible.tag spec.servers.eligible.hostname spec.servers.eligible.list spec.servers.eligible.all spec.servers.eligible.none spec.static[].tags`},
	{NewServers, "used only by `userdata render`", `spec.secretFrom.exec spec.secretFrom.env spec.secretFrom.file`},
	{NewServers, "determines which cluster new servers join", `spec.join.ca`},
	{NewServers, "admits the servers that boot with this user-data", `spec.join.invitation`},
	{NewServers, "an existing server would get a new identity: do not change this field on existing servers", `spec.identity.source spec.static[].id`},
	{NewServers, "cannot be changed after a server has joined: remove the server, then add it again",
		`spec.static[].hostname spec.static[].addresses[] spec.static[].addresses[].address spec.static[].addresses[].public`},

	{Apply, "eligible servers that join later become control planes until this number is reached; existing workers stay workers", `spec.servers.controlPlanes`},
	{Apply, "the taint and the load balancer exclusion label that kubeadm sets on control plane nodes are removed or restored; running pods are not evicted", `spec.servers.workloads`},
	{Apply, "labels and taints are updated on existing nodes; only those that muster set are removed", `spec.kubernetes.nodes[] spec.kubernetes.nodes[].*`},
	{Apply, "afterwards, run `bootstrap rotate encryption --yes` on a control plane to encrypt existing and new Secrets; encryption cannot be disabled later", `spec.kubernetes.encryptSecrets`},
	{Apply, "takes effect when the agent restarts; operations in progress are completed", `spec.upkeep.window[] spec.upkeep.window[].* spec.upkeep.paused spec.upkeep.reboots spec.upkeep.maxUnavailable`},
	{Apply, "takes effect when the agent restarts; any drain in progress starts again", `spec.upkeep.drain.*`},
	{Apply, "takes effect from the next snapshot", `spec.upkeep.snapshots.*`},
	{Apply, "takes effect when the control plane agents restart", `spec.servers.replace.by spec.servers.replace.after`},
	{Apply, `takes effect immediately and does not affect existing members; if set to "known", gossip switches to the member key`, `spec.servers.enrol.by`},
	{Apply, "takes effect immediately and does not affect existing members", `spec.servers.enrol.hardware spec.servers.enrol.inviters`},
	{Apply, "servers upgrade to the pinned agent, one at a time", `spec.agent.from spec.agent.urls spec.agent.sha256`},
	{Apply, "servers apply this in turn" + rolledBack, `spec.host.*`},
	{NewServers, "installed at first boot; on existing servers, edit the authorized_keys files", `spec.ssh.*`},
	{Apply, restartsContainerd, `spec.proxy.* spec.trust.*`},
	{Apply, "servers rewrite /etc/containerd/certs.d in turn" + rolledBack, `spec.registries[] spec.registries[].*`},
	{Apply, "a control plane installs, updates or removes kube-network-policies, whose image every node must be able to pull; existing NetworkPolicies are enforced only while it runs", `spec.network.networkPolicy.*`},
	{NewCluster, "all nodes must use the same VXLAN settings at the same time", `spec.network.flannel.*`},
	{Apply, "servers read their metadata again in turn" + rolledBack + "; the server's name in the metadata must not change",
		`spec.platform spec.metadata.url spec.metadata.deadline spec.metadata.requireBGP`},
	{NewServers, "stored only in user-data: on existing servers, add it to /etc/muster/cluster.yaml and restart muster.service", `apiToken`},
	{Apply, "takes effect when the agent restarts", `spec.discovery[] spec.discovery[].static spec.discovery[].subnet spec.discovery[].dns spec.discovery[].multicast
		spec.discovery[].packetAPI.url spec.discovery[].packetAPI.project spec.discovery[].packetAPI.tag spec.discovery[].packetAPI.metro spec.discovery[].eip
		spec.static[] spec.static[].match.hostname spec.static[].match.mac spec.static[].match.address spec.static[].match.all spec.ports.metrics spec.report.userState spec.report.webhook spec.unsafe.stateFilesystem`},
	{Apply, "servers update their routes in turn" + rolledBack, `spec.static[].addresses[].gateway
		spec.static[].bgpNeighbors[] spec.static[].bgpNeighbors[].customerAS spec.static[].bgpNeighbors[].customerIP spec.static[].bgpNeighbors[].peerAS
		spec.static[].bgpNeighbors[].peerIPs spec.static[].bgpNeighbors[].multihop spec.static[].bgpNeighbors[].md5`},
	{Apply, "control planes switch to the selected speaker (built-in or kube-vip) in turn, and remove any other speaker that muster installed", `spec.network.bgp.controlPlane spec.network.bgp.kubeVIP.image`},
	{Apply, "control planes serve new addresses and release removed ones in turn; new addresses are added to the API server certificates",
		`spec.network.elasticIPs[] spec.network.elasticIPs[].address spec.network.elasticIPs[].on`},
	{Apply, "servers apply this in turn" + rolledBack + "; the addresses can be unreachable until all servers have finished",
		`spec.network.elasticIPs[].via spec.network.loadBalancer.pools[].via spec.network.link.interface`},
	{Apply, "Services in the pool move to the selected addresses of the nodes", `spec.network.loadBalancer.pools[].of`},
	{Apply, "if muster assigns the addresses, Services keep them; with another load balancer, run `bootstrap net render` again and apply the new configuration",
		`spec.network.bgp.services spec.network.loadBalancer.pools[].name spec.network.loadBalancer.pools[].manual`},
	{Apply, "if muster assigns the addresses, the change is rejected while a Service uses a removed one; with another load balancer, run `bootstrap net render` again and apply the new configuration",
		`spec.network.loadBalancer.pools[] spec.network.loadBalancer.pools[].addresses`},
	{Apply, "run `bootstrap net render` again and apply the speaker's new configuration", `spec.network.bgp.namespace`},
	{Apply, "applies only to new assignments; Services keep their current addresses", `spec.network.bgp.maxPrefixes spec.network.loadBalancer.pools[].retired`},
	{Apply, `if set to "own", Services without a class are left to another load balancer, and their addresses are no longer announced`, `spec.network.loadBalancer.class`},
	{Apply, "the agent creates or deletes its probe pod when it restarts", `spec.network.probes`},
	{Apply, "servers update their firewalls in turn" + rolledBack, `spec.network.firewall.mode spec.network.firewall.trusted spec.network.firewall.apiServerFrom spec.network.firewall.metadata
		spec.network.firewall.allow[] spec.network.firewall.allow[].port spec.network.firewall.allow[].through spec.network.firewall.allow[].from`},
	{Apply, "a control plane applies changed add-ons in order and deletes the objects of removed add-ons, except for Namespaces and CRDs",
		`spec.addons[] spec.addons[].name spec.addons[].file spec.addons[].url spec.addons[].sha256 spec.addons[].inline spec.addons[].timeout
		spec.addons[].wait[] spec.addons[].wait[].rollout spec.addons[].wait[].condition spec.addons[].wait[].of spec.addons[].wait[].crd spec.addons[].wait[].namespace`},
	{Apply, restartsContainerd, `spec.containerd.extra`},
})

// ruleOf is the rule of a field: its own, or that of all below a part of its path.
func ruleOf(field string) (r rule, known bool) {
	r, known = rules[field]
	for at := field; !known && at != ""; r, known = rules[at+".*"] {
		at = at[:max(strings.LastIndexByte(at, '.'), 0)]
	}
	return r, known
}

// The effects of a reconfiguration.
const (
	restartsControlPlanes = "the affected components restart on one control plane at a time, and are rolled back if they fail"
	restartsNodes         = "the affected components restart node by node, and are rolled back if they fail"
)

// The effects of host settings.
const (
	rolledBack         = ", and roll back if they stop working"
	restartsContainerd = "servers restart containerd in turn" + rolledBack + "; containers keep running"
)

// ordered is what another version of Kubernetes means where the pins of its programs are given.
var ordered = rule{Apply, "all servers download the new version and are then upgraded one at a time, control planes first"}

// fewer is what fewer control planes mean: the one change by which servers leave.
const fewer = "control planes in excess of %d are drained and permanently removed automatically, one at a time, as with `bootstrap leave`; `bootstrap apply` lists the affected servers"

// group is a rule for several fields.
type group struct {
	effect Effect
	why    string
	fields string // separated by blanks
}

func table(groups []group) map[string]rule {
	out := map[string]rule{}
	for _, g := range groups {
		for _, field := range strings.Fields(g.fields) {
			out[field] = rule{g.effect, g.why}
		}
	}
	return out
}
