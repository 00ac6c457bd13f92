package apply

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/mustermetal/muster/pkg/agent"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/session"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/turns"
	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/member"
	"github.com/mustermetal/muster/pkg/plan"
)

// UpgradeOrder is a Kubernetes upgrade that a revision starts.
type UpgradeOrder struct {
	From    string   `json:"from"`
	To      string   `json:"to"`
	Servers []string `json:"servers"` // in upgrade order
}

// Orders reports whether spec is, compared with its predecessor was, requests a Kubernetes version
// other than the running one. An unchanged, older version is not a request: the cluster was upgraded
// manually, and the file was not updated.
func Orders(was, is cluster.Cluster, running string) bool {
	from, known := plan.ParseVersion(running)
	to, _ := plan.ParseVersion(is.Spec.Kubernetes.Version)
	if !known || from == to {
		return false
	}
	return was.Spec.Kubernetes.Version != is.Spec.Kubernetes.Version || from.Compare(to) < 0 && len(is.ProgramsOf(is.Spec.Kubernetes.Version)) > 0
}

// ProgramsFor returns the pins to store with a spec: those of the requested version and, for servers
// that join during the upgrade, those of the running version. own are the pins that this server booted
// with. A cluster that was never upgraded has no pins.
func ProgramsFor(was, is cluster.Cluster, running string, own []cluster.Pin) []cluster.Pin {
	version := is.Spec.Kubernetes.Version
	pins := is.ProgramsOf(version)
	if len(pins) == 0 { // applied without its lock file
		pins = was.ProgramsOf(version)
	}
	switch {
	case len(pins) == 0 || !Orders(was, is, running) && len(was.Programs) == 0:
		return was.Programs
	case was.Spec.Kubernetes.Version == version && reflect.DeepEqual(pins, was.ProgramsOf(version)):
		return was.Programs
	case version == running:
		return pins
	}
	kept := was.ProgramsOf(running)
	if len(kept) == 0 {
		kept = cluster.Cluster{Programs: own}.ProgramsOf(running)
	}
	return slices.Concat(pins, kept)
}

// upgradePlanner validates a Kubernetes upgrade, and describes it for the operator.
type upgradePlanner struct {
	*session.Session
	servers    func(context.Context) []member.Status // the status of all servers
	kubernetes kubernetesAPI
}

// plan returns the upgrade that a spec requests, if any. refused explains why it is not possible, and
// next describes its effects.
func (p upgradePlanner) plan(ctx context.Context, was, is cluster.Cluster, running session.KubeadmConfig, rows []member.Member) (o *UpgradeOrder, refused string, next []string) {
	version := is.Spec.Kubernetes.Version
	if !Orders(was, is, running.Version) {
		if version != running.Version && running.Version != "" && was.Spec.Kubernetes.Version == version && len(is.ProgramsOf(version)) == 0 {
			next = append(next, fmt.Sprintf("The cluster runs Kubernetes %s. Version %s in the cluster file is informational: nothing will be upgraded.", running.Version, version))
		}
		return nil, "", next
	}
	if len(was.ProgramsOf(version)) > 0 && was.Spec.Kubernetes.Version == version {
		return nil, "", nil // requested earlier, and in progress
	}
	servers, arguments := p.servers(ctx), running.Arguments()
	reconfigures := is.ConfigurationRevision != was.ConfigurationRevision
	if reconfigures {
		arguments = argumentsOf(is.Spec.Kubernetes)
	}
	refused = cmp.Or(plan.UpgradeProblem(running.Version, version), unpinned(is), strings.Join(plan.GoneArguments(arguments, version), "; "), differentAgents(servers, was.Spec.Agent.SHA256), laggingAPIServer(servers, version))
	if refused != "" {
		return nil, refused, nil
	}
	o = &UpgradeOrder{From: running.Version, To: version}
	controlPlanes, workers := session.MemberNames(rows, member.ControlPlane), session.MemberNames(rows, member.Worker)
	o.Servers = slices.Concat(controlPlanes, workers)
	text := fmt.Sprintf("This upgrades Kubernetes from %s to %s, one server at a time: %s", o.From, o.To, session.JoinNames(controlPlanes))
	if len(workers) > 0 {
		text += fmt.Sprintf("; then %s, which are drained first", session.JoinNames(workers))
	}
	if n := is.Spec.Upkeep.WorkersAtOnce(len(workers)); n > 1 {
		text += fmt.Sprintf(", up to %d at a time", n)
	}
	next = append(next, text+". The upgrade starts after every server has downloaded the new version and an etcd snapshot has been saved.")
	if why := turns.Closed(is.Spec.Upkeep, p.Now()); why != "" {
		next = append(next, "The upgrade will not start yet: "+why+".")
	}
	if !reconfigures { // otherwise the drift check lists what is overwritten
		next = append(next, p.manualEdits(ctx, rows)...)
	}
	return o, "", append(next, p.deprecatedAPIs(ctx, rows, version)...)
}

// argumentsOf lists the extra arguments of the control plane components.
func argumentsOf(k cluster.Kubernetes) (all []plan.Argument) {
	components := []string{"etcd", "kube-apiserver", "kube-controller-manager", "kube-scheduler"}
	for i, args := range [][]cluster.ExtraArg{k.Etcd.ExtraArgs, k.APIServer.ExtraArgs, k.ControllerManager.ExtraArgs, k.Scheduler.ExtraArgs} {
		for _, a := range args {
			all = append(all, plan.Argument{Component: components[i], Name: a.Name})
		}
	}
	return all
}

// laggingAPIServer reports a control plane that an unfinished upgrade has left too far behind version.
func laggingAPIServer(servers []member.Status, version string) string {
	for _, s := range servers {
		if s.Role == member.ControlPlane && plan.UpgradeProblem(s.Upkeep.APIServer, version) != "" {
			return fmt.Sprintf("the API server on %s runs %s and cannot be upgraded directly to %s: finish the current upgrade first", s.Name, s.Upkeep.APIServer, version)
		}
	}
	return ""
}

// tooLateToRevert refuses the previous minor version once a control plane has begun to upgrade. kubeadm-config
// still has that version then, but an upgrade that has begun runs to its end.
func (p upgradePlanner) tooLateToRevert(ctx context.Context, was, is cluster.Cluster) (string, error) {
	order, ordered := plan.UpgradeOf(was)
	from, _ := plan.ParseVersion(order.Version)
	to, _ := plan.ParseVersion(is.Spec.Kubernetes.Version)
	if !ordered || to.Minor >= from.Minor {
		return "", nil
	}
	ledger, _, err := p.Directory.Authority.ConfigMap(ctx, turns.LedgerName)
	if err != nil {
		return "", fmt.Errorf("checking whether the upgrade has begun: %w: %w", err, agent.ErrNotReady)
	}
	for _, s := range p.servers(ctx) {
		server := turns.Server{}.Seen(s, 0)
		server.Hold = turns.ParseHold(ledger[s.Inst])
		if runs, _ := plan.ParseVersion(s.Upkeep.APIServer); server.ControlPlane && (runs.Minor > to.Minor || server.IsUpgrading()) {
			return fmt.Sprintf("%s has begun to upgrade to Kubernetes %s, and cannot return to an earlier minor version; keep %[2]s, and set spec.upkeep.paused to stop the other servers", s.Name, order.Version), nil
		}
	}
	return "", nil
}

// manualEdits warns about manual changes that kubeadm will overwrite.
func (p upgradePlanner) manualEdits(ctx context.Context, rows []member.Member) []string {
	messages := []string{"kubeadm will overwrite the control plane manifests, each kubelet's config.yaml, CoreDNS and kube-proxy. Settings in kubeadm's ConfigMaps and in /etc/kubernetes/patches are preserved."}
	for _, m := range session.ControlPlanes(rows) {
		ctx, cancel := context.WithTimeout(ctx, queryTimeout)
		reply, err := p.Fabric.Calls.Upkeep(ctx, agent.Peer{Inst: m.Inst, Address: m.Address}, agent.UpkeepRequest{Step: agent.UpkeepEdits})
		cancel()
		if err != nil {
			messages = append(messages, cluster.Visible(fmt.Sprintf("Cannot check the manifests on %s for manual changes: %s.", m.Name, err)))
		} else if len(reply.Edits) > 0 {
			messages = append(messages, cluster.Visible(fmt.Sprintf("WARNING: these changes on %s will be lost unless you add them as patches: %s.", m.Name, session.JoinNames(reply.Edits))))
		}
	}
	return messages
}

func unpinned(is cluster.Cluster) string {
	version := is.Spec.Kubernetes.Version
	if len(is.ProgramsOf(version)) > 0 {
		return ""
	}
	return fmt.Sprintf("cannot upgrade to Kubernetes %s without the digests of its binaries: run `userdata lock`, and apply the cluster file with its lock file in the same directory", version)
}

// differentAgents explains why the agents cannot upgrade Kubernetes together, or returns "".
func differentAgents(servers []member.Status, pinned map[string]string) string {
	for _, s := range servers {
		switch {
		case s.Time.IsZero() || s.Role == member.NoRole: // the upgrade waits for a member that is not responding
		case s.Agent.Pinned != "" && s.Agent.Pinned != s.Agent.SHA256 || s.Agent.State != "":
			return fmt.Sprintf("%s is not running the pinned agent yet, and a Kubernetes upgrade requires the same agent on all servers: apply again when bootstrap status shows that the agent upgrade has finished", s.Name)
		case len(pinned) > 0 && s.Agent.SHA256 != "" && !slices.Contains(slices.Collect(maps.Values(pinned)), s.Agent.SHA256):
			return fmt.Sprintf("the agent on %s differs from the one that the cluster file pins, and a Kubernetes upgrade requires the same agent on all servers: see bootstrap status", s.Name)
		}
	}
	return ""
}

// queryTimeout bounds a query to one control plane. It is short because an operator is waiting.
const queryTimeout = 10 * time.Second

// deprecatedAPIs warns about APIs still in use that are removed in version or later.
func (p upgradePlanner) deprecatedAPIs(ctx context.Context, rows []member.Member, version string) (sentences []string) {
	var removed, removedLater, unresponsive []string
	for _, m := range session.ControlPlanes(rows) {
		ctx, cancel := context.WithTimeout(ctx, queryTimeout)
		used, err := p.kubernetes.DeprecatedAPIs(ctx, m.Address)
		cancel()
		if err != nil {
			p.Log.Warn("querying deprecated API usage", "server", m.Name, "error", err)
			unresponsive = append(unresponsive, m.Name)
		}
		for _, api := range used {
			switch {
			case api.Removed == "":
			case api.GoneIn(version):
				removed = append(removed, api.String())
			default:
				removedLater = append(removedLater, fmt.Sprintf("%s (removed in v%s)", api, api.Removed))
			}
		}
	}
	slices.Sort(removed)
	slices.Sort(removedLater)
	if removed = slices.Compact(removed); len(removed) > 0 {
		sentences = append(sentences, fmt.Sprintf("WARNING: clients still use APIs that are removed in %s: %s. Migrate them first; the audit log identifies the clients.", version, strings.Join(removed, ", ")))
	}
	if removedLater = slices.Compact(removedLater); len(removedLater) > 0 {
		sentences = append(sentences, fmt.Sprintf("Clients still use APIs that will be removed in a later version: %s.", strings.Join(removedLater, ", ")))
	}
	if len(unresponsive) > 0 {
		sentences = append(sentences, fmt.Sprintf("Cannot check for deprecated API usage on these API servers: %s.", strings.Join(unresponsive, ", ")))
	}
	return sentences
}
