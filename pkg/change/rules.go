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
	{NewCluster, "another version needs another release of muster", `apiVersion kind`},
	{NewCluster, "it is the cluster's name, also in kubeconfigs", `metadata.name`},
	{NewCluster, "it identifies the cluster: servers with another id never join it", `spec.id`},
	{NewCluster, "servers with different secrets cannot see each other; `bootstrap rotate` changes it on running servers", `secret`},
	{NewCluster, "it was used once, for the vote that formed the cluster; add servers with `userdata render --join`",
		`spec.servers.expect spec.servers.quorum spec.servers.electors`},
	{NewCluster, "it is used once, before the first control plane is created", `spec.time.require`},
	{NewServers, "`bootstrap rotate` writes it on each server", `acceptSecret`},
	{NewCluster, "it is part of certificates, kubeconfigs and the state of the cluster",
		`spec.kubernetes.endpoint.address spec.kubernetes.endpoint.external spec.kubernetes.podSubnets spec.kubernetes.serviceSubnets spec.kubernetes.dnsDomain`},
	{NewCluster, "kubeadm stored it in the cluster, where joining servers read it; edit the ConfigMap kubelet-config or kube-proxy in kube-system",
		`spec.kubernetes.kubelet spec.kubernetes.kubeProxy`},
	{NewCluster, "only kubeadm init uses it", `spec.kubernetes.skipPhases`},
	{NewCluster, "pods would lose their network: each keeps addresses and routes that only the present one knows", `spec.network.podNetwork`},
	{NewCluster, "kubeadm stored it in the cluster, where joining control planes read it; docs/kubeadm.md shows how to change it by hand",
		`spec.kubernetes.imageRepository spec.kubernetes.featureGates spec.kubernetes.apiServer.* spec.kubernetes.controllerManager.*
		spec.kubernetes.scheduler.* spec.kubernetes.etcd.* spec.kubernetes.audit.log spec.kubernetes.audit.maxAge spec.kubernetes.audit.maxBackups spec.kubernetes.audit.maxSize`},
	{Apply, "control planes add new names to the certificates of their API servers, one after the other; a name that leaves stays in them", `spec.kubernetes.certSANs`},
	{Apply, "control planes write it to a file that their API servers read again within a minute", `spec.kubernetes.oidc.*`},
	{Apply, "control planes write it to a file that their API servers read when they start: on one after another, run `crictl stop $(crictl ps -q --name kube-apiserver)`",
		`spec.kubernetes.audit.policy.*`},
	{NewCluster, "all servers must use the same ports at the same time, and the directory stores addresses with its port",
		`spec.ports.gossip spec.ports.agents spec.ports.enrolment spec.ports.directory`},

	{NewServers, "servers install it when they first boot; existing servers keep what they have",
		`lock[] lock[].name lock[].version lock[].urls lock[].amd64.sha256 lock[].amd64.size lock[].arm64.sha256 lock[].arm64.size
		spec.artifacts.mirrors spec.artifacts.architectures
		spec.artifacts.versions.agent spec.artifacts.versions.containerd spec.artifacts.versions.runc spec.artifacts.versions.cniPlugins spec.artifacts.versions.crictl
		spec.artifacts.images[] spec.artifacts.images[].name spec.artifacts.images[].urls`},
	{NewServers, "`bootstrap apply` upgrades the cluster if the lock file beside the cluster file pins this version: run `userdata lock`", `spec.kubernetes.version`},
	{Apply, "servers fetch them at once, for the upgrade that spec.kubernetes.version orders", `programs[] programs[].*`},
	{NewServers, "kubelets get it when their server joins; on existing servers edit /var/lib/kubelet/kubeadm-flags.env", `spec.kubernetes.cloudProvider`},
	{NewServers, "only `userdata check` uses it", `spec.kubernetes.cloudController.addon spec.kubernetes.cloudController.manual`},
	{NewServers, "only kubeadm init and join use it", `spec.kubernetes.ignorePreflightErrors`},
	{NewServers, "a server gets its role once, when it joins, and keeps it",
		`spec.servers.eligible.tag spec.servers.eligible.hostname spec.servers.eligible.list spec.servers.eligible.all spec.servers.eligible.none spec.static[].tags`},
	{NewServers, "only `userdata render` uses it", `spec.secretFrom.exec spec.secretFrom.env spec.secretFrom.file`},
	{NewServers, "it selects the cluster that servers with this user-data join", `spec.join.ca`},
	{NewServers, "it admits the servers that boot with this user-data", `spec.join.invitation`},
	{NewServers, "an existing server would consider itself a new one: do not change its file", `spec.identity.source spec.static[].id`},
	{NewServers, "it is fixed when a server joins; to change it, remove the server and have it join again",
		`spec.static[].hostname spec.static[].addresses[] spec.static[].addresses[].address spec.static[].addresses[].public`},

	{Apply, "eligible servers that join later become control planes until there are this many; workers stay workers", `spec.servers.controlPlanes`},
	{Apply, "control planes remove kubeadm's taint and load-balancer label from their nodes, or put them back, once; pods that run there stay", `spec.servers.workloads`},
	{Apply, "control planes change the labels and taints of existing nodes, and remove only what muster has set", `spec.kubernetes.nodes[] spec.kubernetes.nodes[].*`},
	{Apply, "run `bootstrap rotate encryption --yes` on a control plane afterwards, which encrypts the Secrets that are there, too; nothing switches it off again", `spec.kubernetes.encryptSecrets`},
	{Apply, "servers use it after their agent's next start; what has begun is finished", `spec.upkeep.window[] spec.upkeep.window[].* spec.upkeep.paused spec.upkeep.reboots spec.upkeep.maxUnavailable`},
	{Apply, "servers use it after their agent's next start, which restarts a drain in progress", `spec.upkeep.drain.*`},
	{Apply, "it counts from the next snapshot on", `spec.upkeep.snapshots.*`},
	{Apply, "control planes use it after their agent's next start", `spec.servers.replace.by spec.servers.replace.after`},
	{Apply, "control planes go by it at once, and members stay; with known, gossip then moves to a key that only members have", `spec.servers.enrol.by`},
	{Apply, "control planes go by it at once, and members stay", `spec.servers.enrol.hardware spec.servers.enrol.inviters`},
	{Apply, "the servers upgrade their agents to the pinned one, one after the other", `spec.agent.urls spec.agent.sha256`},
	{Apply, "the agent reads it at its next start; the metadata must keep the server's name",
		`spec.platform spec.metadata.url spec.metadata.deadline spec.metadata.requireBGP`},
	{NewServers, "it is in user-data only: on existing servers, put it into /etc/muster/cluster.yaml and restart muster.service", `apiToken`},
	{Apply, "the agent reads it at its next start", `spec.discovery[] spec.discovery[].static spec.discovery[].subnet spec.discovery[].dns spec.discovery[].multicast
		spec.discovery[].packetAPI.url spec.discovery[].packetAPI.project spec.discovery[].packetAPI.tag spec.discovery[].packetAPI.metro spec.discovery[].eip
		spec.static[] spec.static[].match.hostname spec.static[].match.mac spec.static[].match.address spec.static[].match.all spec.ports.metrics spec.report.userState spec.report.webhook spec.unsafe.stateFilesystem`},
	{Apply, "the agent corrects addresses and routes at its next start", `spec.static[].addresses[].gateway
		spec.static[].bgpNeighbors[] spec.static[].bgpNeighbors[].customerAS spec.static[].bgpNeighbors[].customerIP spec.static[].bgpNeighbors[].peerAS
		spec.static[].bgpNeighbors[].peerIPs spec.static[].bgpNeighbors[].multihop spec.static[].bgpNeighbors[].md5`},
	{Apply, "at its next start the agent starts its own speaker or installs kube-vip, and removes the other", `spec.network.bgp.controlPlane spec.network.bgp.kubeVIP.image`},
	{Apply, "the agent puts it on lo and announces it at its next start; the certificates of the API servers get a new address, one after the other",
		`spec.network.elasticIPs[] spec.network.elasticIPs[].address spec.network.elasticIPs[].on`},
	{Apply, "with builtin, addresses that Services have stay theirs; for another speaker, run `bootstrap net render` again and apply its new configuration",
		`spec.network.bgp.services spec.network.loadBalancer.pools[].name spec.network.loadBalancer.pools[].manual`},
	{Apply, "with builtin, refused while a Service uses an address that leaves; for another speaker, run `bootstrap net render` again and apply its new configuration",
		`spec.network.loadBalancer.pools[] spec.network.loadBalancer.pools[].addresses`},
	{Apply, "run `bootstrap net render` again and apply the speaker's new configuration", `spec.network.bgp.namespace`},
	{Apply, "it counts for addresses that are assigned from then on; Services keep those that they have", `spec.network.bgp.maxPrefixes spec.network.loadBalancer.pools[].retired`},
	{Apply, "with own, Services without a class are left to another load balancer, and their addresses are no longer announced", `spec.network.loadBalancer.class`},
	{Apply, "the agent updates the firewall at its next start", `spec.network.firewall.mode spec.network.firewall.trusted spec.network.firewall.apiServerFrom spec.network.firewall.metadata
		spec.network.firewall.allow[] spec.network.firewall.allow[].port spec.network.firewall.allow[].through spec.network.firewall.allow[].from`},
	{Apply, "a control plane applies what differs, in order, and deletes what the list no longer has, except Namespaces and CRDs",
		`spec.addons[] spec.addons[].name spec.addons[].file spec.addons[].url spec.addons[].sha256 spec.addons[].inline spec.addons[].timeout
		spec.addons[].wait[] spec.addons[].wait[].rollout spec.addons[].wait[].condition spec.addons[].wait[].of spec.addons[].wait[].crd spec.addons[].wait[].namespace`},
	{Apply, "the agent writes containerd's configuration at its next start and restarts it; containers keep running", `spec.containerd.extra`},
})

// ruleOf is the rule of a field: its own, or that of all below a part of its path.
func ruleOf(field string) (r rule, known bool) {
	r, known = rules[field]
	for at := field; !known && at != ""; r, known = rules[at+".*"] {
		at = at[:max(strings.LastIndexByte(at, '.'), 0)]
	}
	return r, known
}

// firstOrNone is what it means to add an OIDC provider or an audit policy to a cluster
// without one, or to remove it: API servers start with its file, or without.
var firstOrNone = rules["spec.kubernetes.imageRepository"]

// ordered is what another version of Kubernetes means where the pins of its programs are given.
var ordered = rule{Apply, "all servers fetch it, then they are upgraded one after the other, control planes first"}

// fewer is what fewer control planes mean: the one change by which servers leave.
const fewer = "control planes beyond %d leave automatically and permanently, one after the other, each drained first, as with `bootstrap leave`; `bootstrap apply` shows which"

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
