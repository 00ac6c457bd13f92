package kubeadm

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/mustermetal/muster/pkg/kubeadm/internal/drift"
	"github.com/mustermetal/muster/pkg/plan"
)

const (
	// componentSteady is how long a reconfigured component must stay healthy.
	componentSteady = 15 * time.Second
	// crashLoopStarts is the number of starts that ends a trial early. The kubelet's back-off makes that
	// about half a minute.
	crashLoopStarts = 4
	// kubeletDownChecks ends a trial before Kubernetes marks the node NotReady, after 50 s, and removes
	// its pods from Services.
	kubeletDownChecks = 25
)

type componentPod struct {
	Metadata struct {
		Name              string
		CreationTimestamp time.Time
	}
	Status struct {
		ContainerStatuses []struct {
			Name  string
			Ready bool
			State struct{ Running struct{ StartedAt time.Time } }
		}
	}
}

// checkReady verifies that the kubelet reports the running container as ready, and not its predecessor.
func (p *componentPod) checkReady(container string, began time.Time) error {
	for _, s := range p.Status.ContainerStatuses {
		if s.Name == container && s.Ready && !s.State.Running.StartedAt.Before(began.Truncate(time.Second)) {
			return nil
		}
	}
	return fmt.Errorf("pod kube-system/%s is not ready", p.Metadata.Name)
}

// runTrial returns a fatal error if the component does not become healthy and stay so.
func (r *Reconfigurer) runTrial(ctx context.Context, component string, within time.Duration, check func(context.Context) error) error {
	if r.verdict != nil {
		return r.verdict(component)
	}
	worker := !r.controlPlane()
	err := trial{
		check: check, remote: worker, steady: componentSteady, within: within, busyTimeout: r.busyTimeout(),
		inconclusive: func(err error) bool { return busy(err) || worker && errors.As(err, new(nodeUnread)) },
	}.run(ctx)
	if err == nil || errors.As(err, new(hindered)) {
		return err
	}
	return fatal{fmt.Errorf("%s failed with the new configuration: %w", component, err)}
}

// containerTrial requires one container other than replaced to pass check without a restart.
func (r *Reconfigurer) containerTrial(ctx context.Context, component string, replaced time.Time, check func(ctx context.Context, began time.Time) error) error {
	logs := watchLogs(r.path("/var/log/pods/kube-system_" + component + "-*/" + component + "/*.log"))
	var previous time.Time
	return r.runTrial(ctx, component, r.planeTimeout(), func(ctx context.Context) error {
		starts := logs.starts()
		began, err := r.Containers.Began(ctx, component)
		switch {
		case err != nil:
			return err
		case began.IsZero() && starts >= crashLoopStarts:
			return fatal{fmt.Errorf("it keeps exiting, and last logged %q", logs.lastLine())}
		case began.IsZero() || began.Equal(replaced):
			return errors.New("its container has not started; see journalctl -u kubelet")
		case !began.Equal(previous):
			previous = began
			return errors.New("its container keeps restarting")
		}
		return check(ctx, began)
	})
}

// podTrial reads the mirror pod, which also proves that the kubelet and admin.conf can use the local API server.
func (r *Reconfigurer) podTrial(ctx context.Context, n plan.Node, component string, replaced time.Time) error {
	return r.containerTrial(ctx, component, replaced, func(ctx context.Context, began time.Time) error {
		healthy, _ := r.looks()
		api, err := r.admin()
		if err = cmp.Or(err, healthy(ctx)); err != nil {
			return err
		}
		var pod componentPod
		if err := api.Call(ctx, http.MethodGet, systemPodsPath.Object(component+"-"+n.Name), nil, &pod); err != nil {
			return err
		}
		return pod.checkReady(component, began)
	})
}

func (r *Reconfigurer) proxyTrial(ctx context.Context, n plan.Node, deleted string) error {
	return r.containerTrial(ctx, kubeProxy, time.Time{}, func(ctx context.Context, began time.Time) error {
		pod, err := r.proxyPod(ctx, n)
		if err != nil {
			return nodeUnread{err}
		}
		if pod == nil || pod.Metadata.Name == deleted {
			return errors.New("its pod has not been replaced; see kubectl -n kube-system describe daemonset kube-proxy")
		}
		return pod.checkReady(kubeProxy, began)
	})
}

// kubeletTrial also watches the kubelet's port, because a kubelet that keeps crashing can leave its node Ready.
func (r *Reconfigurer) kubeletTrial(ctx context.Context, n plan.Node, configuration []byte, restarted time.Time) error {
	address, down := net.JoinHostPort(n.Private.String(), cmp.Or(drift.Parse(configuration)["port"], "10250")), 0
	return r.runTrial(ctx, componentKubelet, kubeletDeadline, func(ctx context.Context) error {
		conn, err := new(net.Dialer).DialContext(ctx, "tcp", address)
		if err != nil {
			if down++; down >= kubeletDownChecks {
				return fatal{fmt.Errorf("it keeps exiting, and last logged %q", r.kubeletError(ctx))}
			}
			return err
		}
		_ = conn.Close() // nothing was sent
		return r.checkNodeConditions(ctx, n, restarted)
	})
}

// kubeletError returns the last error in the kubelet's journal.
func (r *Reconfigurer) kubeletError(ctx context.Context) string {
	out, _ := r.Run(ctx, "journalctl", "--no-pager", "--output=cat", "--lines=50", "_SYSTEMD_UNIT=kubelet.service") // the reason is optional
	return lastError(string(out))
}

// checkNodeConditions requires a status from the restarted kubelet. Pressure that begins with the new
// thresholds evicts pods, and must not reach other nodes.
func (r *Reconfigurer) checkNodeConditions(ctx context.Context, n plan.Node, restarted time.Time) error {
	var node struct {
		Status struct {
			Conditions []struct {
				Type, Status, Message                 string
				LastHeartbeatTime, LastTransitionTime time.Time
			}
		}
	}
	api, _, err := r.own()
	if err == nil {
		err = api.Call(ctx, http.MethodGet, nodePath(n.Name), nil, &node)
	}
	if err != nil {
		return nodeUnread{err}
	}
	restarted, err = restarted.Truncate(time.Second), errors.New("it has not reported the node's status; see journalctl -u kubelet")
	for _, c := range node.Status.Conditions {
		switch on := c.Status == "True"; {
		case strings.HasSuffix(c.Type, "Pressure") && on && !c.LastTransitionTime.Before(restarted):
			return fatal{fmt.Errorf("the node has %s, so pods are being evicted", c.Type)}
		case c.Type != "Ready" || c.LastHeartbeatTime.Before(restarted):
		case on:
			err = nil
		default:
			err = errors.New("the node is not Ready: " + c.Message)
		}
	}
	return err
}

// logWatch counts a container's starts by its log files, because the API server may be down, and a
// container that rejects a flag exits before anyone sees it running.
type logWatch struct {
	pattern string
	seen    []string
	before  int
}

func watchLogs(pattern string) *logWatch {
	w := &logWatch{pattern: pattern}
	w.before = w.starts()
	return w
}

func (w *logWatch) starts() int {
	paths, _ := filepath.Glob(w.pattern) // the pattern is valid
	for _, path := range paths {
		if !slices.Contains(w.seen, path) {
			w.seen = append(w.seen, path)
		}
	}
	return len(w.seen) - w.before
}

// lastLine returns the last error of the newest container that has logged anything.
func (w *logWatch) lastLine() string {
	for _, path := range slices.Backward(w.seen[w.before:]) {
		data, _ := os.ReadFile(path) // the kubelet removes old logs
		var text strings.Builder
		for line := range strings.Lines(string(data)) { // TIME STREAM TAG MESSAGE
			if fields := strings.SplitN(line, " ", 4); len(fields) == 4 {
				text.WriteString(fields[3])
			}
		}
		if text.Len() > 0 {
			return lastError(text.String())
		}
	}
	return ""
}

// lastError returns the last line of a log that reports a fatal error, or else the last line.
func lastError(log string) string {
	lines := strings.Split(strings.TrimSpace(log), "\n")
	last := lines[len(lines)-1]
	for _, line := range lines {
		if fatalLine.MatchString(line) {
			last = line
		}
	}
	const longest = 300
	last = drift.HideCredentials(klogHeader.ReplaceAllString(last, ""))
	if inner, err := strconv.Unquote(strings.TrimPrefix(last, `"command failed" err=`)); err == nil {
		last = inner
	}
	return strings.ReplaceAll(last[:min(len(last), longest)], `"`, "'") // the caller quotes it
}

var (
	// etcd and the controller manager print their usage next to the error.
	fatalLine  = regexp.MustCompile(`^(Error: |panic: |flag provided but not defined|invalid value |F\d{4} )|"command failed"|"Failed to start |"level":"(fatal|panic)"`)
	klogHeader = regexp.MustCompile(`^[IWEF]\d{4} [^\]]*\] `)
)
