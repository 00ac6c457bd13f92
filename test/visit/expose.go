package visit

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os/exec"
	"strings"
	"time"

	"github.com/mustermetal/muster/images"
	"github.com/mustermetal/muster/test/rig"
	"github.com/mustermetal/muster/test/rig/machine"
)

// Port is that of every Service here.
const Port = 80

// Web are the pods behind the Services: one on each node that takes ordinary ones.
type Web struct {
	// On is a label, KEY=VALUE; only nodes that have it get a pod.
	On string
	// End is how long a pod goes on answering once it is told to end.
	End time.Duration
}

const webPods = `apiVersion: apps/v1
kind: DaemonSet
metadata: {name: web, namespace: default}
spec:
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec:
      nodeSelector: {%s}
      terminationGracePeriodSeconds: 70
      containers:
        - name: web
          image: %s
          imagePullPolicy: Never # no registry has it
          args: [--end=%s]
          env: [{name: NODE_NAME, valueFrom: {fieldRef: {fieldPath: spec.nodeName}}}]
          readinessProbe: {httpGet: {path: /ready, port: 8081}, periodSeconds: 1, failureThreshold: 1}
`

// Run starts the pods, or changes them, and waits until all are ready.
func (w Web) Run(ctx context.Context, r *rig.Rig) error {
	on := ""
	if key, value, ok := strings.Cut(w.On, "="); ok {
		on = fmt.Sprintf("%q: %q", key, value)
	}
	if err := kubectl(ctx, r, "apply", fmt.Sprintf(webPods, on, images.WebImage, w.End)); err != nil {
		return err
	}
	_, err := r.Kubectl(ctx, "rollout", "status", "daemonset/web", "--timeout=2m", "--request-timeout=0")
	return err
}

// Service is one of type LoadBalancer before the pods of Web.
type Service struct {
	Name string
	// Local leaves clients their addresses: externalTrafficPolicy.
	Local bool
}

const service = `apiVersion: v1
kind: Service
metadata: {name: %s, namespace: default}
spec:
  type: LoadBalancer
  ipFamilyPolicy: PreferDualStack
  externalTrafficPolicy: %s
  selector: {app: web}
  ports: [{port: %d, targetPort: 8080}]
`

// Create makes the pods and a Service before them, and waits for neither.
func Create(ctx context.Context, r *rig.Rig, name string) error {
	return kubectl(ctx, r, "apply", Manifest(name, 0))
}

// Manifest is what Create applies, with pods that take so long to end.
func Manifest(name string, end time.Duration) string {
	return fmt.Sprintf(webPods+"---\n"+service, "", images.WebImage, end, name, "Cluster", Port)
}

// Exposed is how soon a new Service served its first visitor.
type Exposed struct {
	Address netip.Addr
	// Both count from when Kubernetes had the Service.
	Assigned, Answered time.Duration
	First              Answer
}

// Expose makes the Service and visits it until it answers.
func (s Service) Expose(ctx context.Context, r *rig.Rig) (Exposed, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var e Exposed
	rows, err := watchServices(ctx, r)
	if err != nil {
		return e, err
	}
	policy := "Cluster"
	if s.Local {
		policy = "Local"
	}
	if err := kubectl(ctx, r, "create", fmt.Sprintf(service, s.Name, policy, Port)); err != nil {
		return e, err
	}
	var created time.Time
	for !e.Address.IsValid() {
		row, ok := <-rows
		if !ok {
			return e, errors.Join(fmt.Errorf("Service %s got no address while it was watched", s.Name), ctx.Err())
		}
		if row.name != s.Name {
			continue
		}
		if created.IsZero() {
			created = row.at
		}
		e.Address, e.Assigned = row.address, row.at.Sub(created)
	}
	e.First, err = FirstAnswer(ctx, r, netip.AddrPortFrom(e.Address, Port))
	e.Answered = e.First.At().Sub(created)
	return e, err
}

// FirstAnswer visits until there is an answer, ten minutes at most.
func FirstAnswer(ctx context.Context, r *rig.Rig, at netip.AddrPort) (Answer, error) {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Minute)
	defer cancel()
	v := Start(ctx, r.RouterNamespace(), netip.Addr{}, at)
	defer v.Stop()
	var first Answer
	err := machine.Poll(ctx, "http://"+at.String()+" answers", func() bool {
		for _, a := range v.Answers() {
			if a.Err == nil {
				first = a
				return true
			}
		}
		return false
	})
	if err != nil {
		err = fmt.Errorf("%w: %s", err, v.Answers())
	}
	return first, err
}

// row is what kubectl shows of a Service at some time.
type row struct {
	at      time.Time
	name    string
	address netip.Addr // the first one, if there is any yet
}

// watchServices tells of what changes at the Services of the namespace default from now
// on. The channel is closed when the watch ends.
func watchServices(ctx context.Context, r *rig.Rig) (<-chan row, error) {
	argv, err := r.KubectlCommand("get", "services", "--namespace=default", "--no-headers", "--watch", "--request-timeout=0")
	if err != nil {
		return nil, err
	}
	cmd := exec.CommandContext(ctx, argv[0], argv[1:]...)
	out, err := cmd.StdoutPipe()
	if err != nil {
		return nil, err
	}
	var said strings.Builder
	cmd.Stderr = &said
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	rows := make(chan row)
	go func() {
		defer close(rows)
		for lines := bufio.NewScanner(out); lines.Scan(); {
			if row, ok := parseRow(lines.Text()); ok {
				select {
				case rows <- row:
				case <-ctx.Done():
				}
			}
		}
		_ = cmd.Wait() // killed, or the caller misses what it waits for
	}()
	// That of the API server is always there.
	if _, ok := <-rows; !ok {
		return nil, errors.Join(fmt.Errorf("watching Services: kubectl says %q", strings.TrimSpace(said.String())), ctx.Err())
	}
	return rows, nil
}

// parseRow reads NAME TYPE CLUSTER-IP EXTERNAL-IP PORT(S) AGE.
func parseRow(line string) (row, bool) {
	f := strings.Fields(line)
	if len(f) < 4 {
		return row{}, false
	}
	address, _, _ := strings.Cut(f[3], ",")
	a, _ := netip.ParseAddr(address) // <none> and <pending> are none
	return row{at: time.Now(), name: f[0], address: a}, true
}

// kubectl gives a manifest to the cluster.
func kubectl(ctx context.Context, r *rig.Rig, verb, manifest string) error {
	argv, err := r.KubectlCommand(verb, "-f", "-")
	if err != nil {
		return err
	}
	_, err = machine.OutputOf(ctx, strings.NewReader(manifest), argv...)
	return err
}
