package systempods

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/mustermetal/muster/pkg/bootstrap/internal/session"
	"github.com/mustermetal/muster/pkg/member"
)

// pod is the part of a Pod that is kept in memory.
type pod struct {
	Metadata struct {
		Namespace, Name, UID string
		DeletionTimestamp    time.Time
		OwnerReferences      []owner
		Labels               struct {
			TemplateHash string `json:"pod-template-hash"`
		}
	}
	Status struct {
		Phase                                    string
		Conditions                               []condition
		InitContainerStatuses, ContainerStatuses []container
	}
}

type owner struct{ Kind, Name string }

type condition struct{ Type, Status, Reason, Message string }

// find returns the condition with the given type and status.
func find(conditions []condition, kind, status string) (condition, bool) {
	if i := slices.IndexFunc(conditions, func(c condition) bool { return c.Type == kind && c.Status == status }); i >= 0 {
		return conditions[i], true
	}
	return condition{}, false
}

type container struct {
	Name, Image      string
	RestartCount     int
	State, LastState struct {
		Waiting    *struct{ Reason, Message string }
		Running    *struct{ StartedAt time.Time }
		Terminated *termination
	}
}

type termination struct {
	ExitCode              int
	Reason                string
	StartedAt, FinishedAt time.Time
}

// ended reports whether a pod is being deleted or was evicted. Its controller replaces it.
func (p pod) ended() bool {
	return !p.Metadata.DeletionTimestamp.IsZero() || p.Status.Phase == "Failed" || p.Status.Phase == "Succeeded"
}

// runningSince returns when the last of a pod's containers started, or zero unless all are running.
func (p pod) runningSince() (since time.Time) {
	for _, c := range p.Status.ContainerStatuses {
		if c.State.Running == nil {
			return time.Time{}
		}
		if c.State.Running.StartedAt.After(since) {
			since = c.State.Running.StartedAt
		}
	}
	return since
}

// symptom is a problem that is reported once it has lasted for some time.
type symptom struct {
	code         member.Code
	component    string
	key          string // identifies the problem while its text changes
	text, remedy string
	patience     time.Duration
}

const (
	// briefly is the patience for errors that load cannot cause. It outlasts the gap between the old
	// and the new pod in a rollout.
	briefly = 10 * time.Second
	// slowly is the patience for anything that is also seen on an overloaded server.
	slowly = 5 * time.Minute
	// shortRun is how long a container must run for its exit not to count as a failure to start.
	shortRun = 30 * time.Second
)

// crashLoop returns the latest exit of a container that keeps exiting, or nil.
func (c container) crashLoop(now time.Time) *termination {
	last, exits := c.LastState.Terminated, c.RestartCount+1
	switch {
	case c.State.Terminated != nil:
		last = c.State.Terminated
	case c.State.Running != nil && now.Sub(c.State.Running.StartedAt) >= briefly:
		return nil
	case c.State.Running != nil:
		exits--
	}
	if last == nil || exits < 2 || last.Reason == "Unknown" { // the reason after a reboot
		return nil
	}
	// The kubelet's first backoff is 10 s, so a longer one follows at least three exits.
	backingOff := c.State.Waiting != nil && c.State.Waiting.Reason == "CrashLoopBackOff" && now.Sub(last.FinishedAt) > 15*time.Second && exits > 2
	if backingOff || last.FinishedAt.Sub(last.StartedAt) < shortRun || last.Reason == "StartError" {
		return last
	}
	return nil
}

// quote makes a message from Kubernetes safe to show.
func quote(message string) string { return session.Sanitise(strings.TrimRight(message, ". \n"), 200) }

// podSymptom returns the most specific problem of a pod. A failing readiness probe is none, because
// load causes that too, and the probes of the data path show whether it matters.
func podSymptom(of component, p pod, now time.Time) (s symptom, found bool) {
	name, kubectl := p.Metadata.Name, " kubectl -n "+of.namespace
	describe := "Run" + kubectl + " describe pod " + name
	report := func(kind string, patience time.Duration, remedy, format string, args ...any) (symptom, bool) {
		return symptom{
			code: codePod, component: of.name, key: p.Metadata.UID + kind, patience: patience,
			text: "pod " + of.namespace + "/" + name + " " + fmt.Sprintf(format, args...), remedy: of.effect + " " + remedy + ".",
		}, true
	}
	for i, c := range slices.Concat(p.Status.InitContainerStatuses, p.Status.ContainerStatuses) {
		var reason, message string
		if w := c.State.Waiting; w != nil {
			reason, message = w.Reason, w.Message
		}
		switch last := c.crashLoop(now); {
		case slices.Contains([]string{"ErrImagePull", "ImagePullBackOff", "ErrImageNeverPull", "InvalidImageName", "RegistryUnavailable"}, reason):
			return report("pull", briefly/2, describe+", and check the image name and this server's access to the registry", "cannot pull image %s", quote(c.Image))
		case strings.HasPrefix(reason, "CreateContainer") || reason == "RunContainerError":
			patience := briefly
			if slices.ContainsFunc([]string{"deadline", "timed out", "is reserved"}, func(w string) bool { return strings.Contains(message, w) }) {
				patience = slowly
			}
			return report("create", patience, describe, "cannot start container %s (%s: %s)", c.Name, reason, quote(message))
		case last != nil && (last.ExitCode != 0 || i >= len(p.Status.InitContainerStatuses)):
			return report("crash", briefly/2, "Run"+kubectl+" logs "+name+" -c "+c.Name+" --previous",
				"is crash-looping: container %s exited with code %d (%s)", c.Name, last.ExitCode, quote(last.Reason))
		}
	}
	if p.Status.Phase != "Pending" {
		return symptom{}, false
	}
	if _, noSandbox := find(p.Status.Conditions, "PodReadyToStartContainers", "False"); noSandbox {
		return report("sandbox", slowly/2, describe+", and check its events", "cannot be created: its volumes or its sandbox are not ready")
	}
	return report("pending", 2*slowly, describe+", and check its events", "is not starting")
}

// missingSymptom is the problem of a node without a pod of a DaemonSet.
func missingSymptom(of component) symptom {
	return symptom{
		code: codePod, component: of.name, key: of.name, patience: briefly,
		text: "DaemonSet " + of.namespace + "/" + of.name + " has no pod on this node",
		remedy: fmt.Sprintf("%s Run kubectl -n %s describe daemonset %s, and check its node selector, tolerations and events. If it was deleted, %s.",
			of.effect, of.namespace, of.name, of.recreate),
	}
}
