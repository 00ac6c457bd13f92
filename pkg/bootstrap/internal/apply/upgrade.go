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

// UpgradeOrder is an upgrade of Kubernetes that a revision orders.
type UpgradeOrder struct {
	From    string   `json:"from"`
	To      string   `json:"to"`
	Servers []string `json:"servers"` // in the order in which they are upgraded
}

// Orders says whether a spec, compared with the one before, orders another version of
// Kubernetes than the cluster runs. An older one that stood there before is none: somebody
// upgraded by hand, and the file was not changed.
func Orders(was, is cluster.Cluster, running string) bool {
	from, known := plan.ParseVersion(running)
	to, _ := plan.ParseVersion(is.Spec.Kubernetes.Version)
	if !known || from == to {
		return false
	}
	return was.Spec.Kubernetes.Version != is.Spec.Kubernetes.Version || from.Compare(to) < 0 && len(is.ProgramsOf(is.Spec.Kubernetes.Version)) > 0
}

// ProgramsFor are the pins that go with a spec: those of the ordered version, and those of
// the running one, for servers that join meanwhile. own are those that this server booted
// with. A cluster that nobody ever upgraded has none.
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

// upgradeOutlook is what an operator should know before an upgrade of Kubernetes.
type upgradeOutlook struct {
	*session.Session
	servers func(context.Context) []member.Status // as status has them
	apis    applyAPI
}

// order looks at what a spec orders. refused says why that cannot be; next are sentences
// about what it means.
func (s upgradeOutlook) order(ctx context.Context, was, is cluster.Cluster, running session.KubeadmConfig, rows []member.Member) (o *UpgradeOrder, refused string, next []string) {
	version := is.Spec.Kubernetes.Version
	if !Orders(was, is, running.Version) {
		if version != running.Version && running.Version != "" && was.Spec.Kubernetes.Version == version && len(is.ProgramsOf(version)) == 0 {
			next = append(next, fmt.Sprintf("The cluster runs Kubernetes %s, and %s in the cluster file is a note: nothing is upgraded.", running.Version, version))
		}
		return nil, "", next
	}
	if len(was.ProgramsOf(version)) > 0 && was.Spec.Kubernetes.Version == version {
		return nil, "", nil // ordered before, and under way
	}
	servers := s.servers(ctx)
	refused = cmp.Or(plan.UpgradeProblem(running.Version, version), unpinned(is), strings.Join(plan.GoneArguments(running.Arguments(), version), "; "), differentAgents(servers, was.Spec.Agent.SHA256), leftBehind(servers, version))
	if refused != "" {
		return nil, refused, nil
	}
	o = &UpgradeOrder{From: running.Version, To: version}
	planes, workers := session.MemberNames(rows, member.ControlPlane), session.MemberNames(rows, member.Worker)
	o.Servers = slices.Concat(planes, workers)
	text := fmt.Sprintf("This upgrades Kubernetes from %s to %s, one server after the other: %s", o.From, o.To, session.JoinNames(planes))
	if len(workers) > 0 {
		text += fmt.Sprintf("; then %s, which are drained first", session.JoinNames(workers))
	}
	if n := is.Spec.Upkeep.WorkersAtOnce(len(workers)); n > 1 {
		text += fmt.Sprintf(", up to %d at once", n)
	}
	next = append(next, text+". Nothing begins before every server has fetched it, and etcd is saved.")
	if why := turns.Closed(is.Spec.Upkeep, s.Now()); why != "" {
		next = append(next, "It does not begin now: "+why+".")
	}
	return o, "", slices.Concat(next, s.edits(ctx, rows), s.deprecated(ctx, rows, version))
}

// leftBehind names a control plane that an unfinished upgrade has left too far from a version.
func leftBehind(servers []member.Status, version string) string {
	for _, s := range servers {
		if s.Role == member.ControlPlane && plan.UpgradeProblem(s.Upkeep.APIServer, version) != "" {
			return fmt.Sprintf("the API server of %s runs %s, and cannot go to %s from there: finish the upgrade that is under way first", s.Name, s.Upkeep.APIServer, version)
		}
	}
	return ""
}

// edits says what people changed by hand that kubeadm writes over.
func (s upgradeOutlook) edits(ctx context.Context, rows []member.Member) []string {
	told := []string{"kubeadm writes the manifests of the control plane, the kubelets' config.yaml, CoreDNS and kube-proxy anew. What its ConfigMaps and /etc/kubernetes/patches say survives."}
	for _, m := range session.ControlPlanes(rows) {
		ctx, cancel := context.WithTimeout(ctx, metricsPatience)
		reply, err := s.Fabric.Calls.Upkeep(ctx, agent.Peer{Inst: m.Inst, Address: m.Address}, agent.UpkeepRequest{Step: agent.UpkeepEdits})
		cancel()
		if err != nil {
			told = append(told, cluster.Visible(fmt.Sprintf("Whether the manifests of %s were changed by hand is not known: %s.", m.Name, err)))
		} else if len(reply.Edits) > 0 {
			told = append(told, cluster.Visible(fmt.Sprintf("WARNING: these changes on %s are lost, unless a patch makes them: %s.", m.Name, session.JoinNames(reply.Edits))))
		}
	}
	return told
}

func unpinned(is cluster.Cluster) string {
	version := is.Spec.Kubernetes.Version
	if len(is.ProgramsOf(version)) > 0 {
		return ""
	}
	return fmt.Sprintf("Kubernetes %s cannot be ordered without the digests of its programs: run `userdata lock`, and apply the cluster file with its lock file beside it", version)
}

// differentAgents says why agents cannot upgrade Kubernetes together, "" when they can.
func differentAgents(servers []member.Status, pinned map[string]string) string {
	for _, s := range servers {
		switch {
		case s.Time.IsZero() || s.Role == member.NoRole: // nothing begins before it answers
		case s.Agent.Pinned != "" && s.Agent.Pinned != s.Agent.SHA256 || s.Agent.State != "":
			return fmt.Sprintf("the agent of %s is not the pinned one yet, and only agents of one version upgrade Kubernetes: apply this again when bootstrap status shows no exchange of agents any more", s.Name)
		case len(pinned) > 0 && s.Agent.SHA256 != "" && !slices.Contains(slices.Collect(maps.Values(pinned)), s.Agent.SHA256):
			return fmt.Sprintf("the agent of %s is another one than the cluster file pins, and only agents of one version upgrade Kubernetes: see bootstrap status", s.Name)
		}
	}
	return ""
}

// metricsPatience is for one API server: a person waits.
const metricsPatience = 10 * time.Second

// deprecated says which APIs are still asked for that the new version lacks, or a later one.
func (s upgradeOutlook) deprecated(ctx context.Context, rows []member.Member, version string) (sentences []string) {
	var gone, going, silent []string
	for _, m := range session.ControlPlanes(rows) {
		ctx, cancel := context.WithTimeout(ctx, metricsPatience)
		asked, err := s.apis.DeprecatedAPIs(ctx, m.Address)
		cancel()
		if err != nil {
			s.Log.Warn("asking for deprecated APIs", "server", m.Name, "error", err)
			silent = append(silent, m.Name)
		}
		for _, api := range asked {
			switch {
			case api.Removed == "":
			case api.GoneIn(version):
				gone = append(gone, api.String())
			default:
				going = append(going, fmt.Sprintf("%s (until v%s)", api, api.Removed))
			}
		}
	}
	slices.Sort(gone)
	slices.Sort(going)
	if gone = slices.Compact(gone); len(gone) > 0 {
		sentences = append(sentences, fmt.Sprintf("WARNING: programs still ask for APIs that %s does not have any more: %s. Change them first; the audit log says who asks.", version, strings.Join(gone, ", ")))
	}
	if going = slices.Compact(going); len(going) > 0 {
		sentences = append(sentences, fmt.Sprintf("Programs still ask for APIs that go later: %s.", strings.Join(going, ", ")))
	}
	if len(silent) > 0 {
		sentences = append(sentences, fmt.Sprintf("Whether programs ask for APIs that go, the API servers of these did not say: %s.", strings.Join(silent, ", ")))
	}
	return sentences
}
