package probepod

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/mustermetal/muster/pkg/durable"
	"github.com/mustermetal/muster/pkg/layout"
)

const (
	trialTimeout = 2 * time.Minute
	trialSteady  = 10 * time.Second // how long the container must keep running
	// trialErrors ends a trial early, because a broken runc also fails the exec probes of running pods.
	trialErrors = 3
)

// Trial tests the container runtime with a short-lived copy of the probe pod. Starting it takes the
// kubelet, containerd, its shim, runc and the CNI plugins, whereas a node is Ready without the last three.
type Trial struct {
	Root string // "/"; another directory in tests
	Node Node
	// Began returns when the running container of that name was created, or the zero time.
	Began func(ctx context.Context, container string) (time.Time, error)
	// Journal returns containerd's recent log.
	Journal func(ctx context.Context) ([]byte, error)
}

// Check returns an error if the kubelet would evict another pod to admit the trial pod.
func (t Trial) Check(ctx context.Context) error {
	full, err := t.Node.Full(ctx)
	if err != nil {
		return fmt.Errorf("checking whether the node has room for a trial pod: %w", err)
	}
	if full {
		return errors.New("the node is running its maximum number of pods, and has no room for a trial pod; move one pod to another node, or raise maxPods")
	}
	return nil
}

// Run returns nil if a new pod starts and keeps running.
func (t Trial) Run(ctx context.Context) (err error) {
	image, err := sandboxImage(filepath.Join(t.Root, containerdConfig))
	if err != nil {
		return err
	}
	// With a new name, the pod of an earlier trial cannot pass for this one.
	name, file := "muster-trial-"+strings.ToLower(rand.Text()[:6]), filepath.Join(t.Root, layout.TrialPod)
	_, pod, _ := strings.Cut(string(manifest(image)), "\n")
	pod = strings.NewReplacer("name: "+podName, "name: "+name, "name: pause", "name: "+name).Replace(pod)
	if err := errors.Join(os.MkdirAll(filepath.Dir(file), 0o700), durable.WriteFile(file, []byte(pod), 0o600)); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.Remove(file)) }()
	return t.await(ctx, name)
}

func (t Trial) await(ctx context.Context, name string) error {
	ctx, cancel := context.WithTimeout(ctx, trialTimeout)
	defer cancel()
	var created, since time.Time
	reason := "see journalctl -u containerd -u kubelet"
	for {
		select {
		case <-ctx.Done():
			return fmt.Errorf("no new pod ran for %s within %s: %s", trialSteady, trialTimeout, reason)
		case <-time.After(time.Second):
		}
		began, err := t.Began(ctx, name)
		if !began.Equal(created) {
			created, since = began, time.Now()
		}
		switch {
		case err != nil && ctx.Err() == nil:
			reason = err.Error()
		case began.IsZero():
			log, _ := t.Journal(ctx) // without it, the trial times out
			last, count := sandboxErrors(log, name)
			if reason = cmp.Or(last, reason); count >= trialErrors {
				return errors.New("new pods fail to start: " + reason)
			}
		case time.Since(since) >= trialSteady:
			return nil
		}
	}
}

// sandboxErrors finds containerd's failures to create the pod's sandbox.
func sandboxErrors(log []byte, pod string) (last string, count int) {
	for line := range bytes.Lines(log) {
		message, cause, _ := strings.Cut(string(line), ` error="`)
		if cause != "" && strings.Contains(message, "RunPodSandbox") && strings.Contains(message, pod) {
			cause = strings.ReplaceAll(strings.TrimSuffix(strings.TrimSpace(cause), `"`), `\"`, `"`)
			last, count = fmt.Sprintf("%.600s", strings.TrimPrefix(cause, "rpc error: code = Unknown desc = ")), count+1
		}
	}
	return last, count
}
