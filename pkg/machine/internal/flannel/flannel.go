// Package flannel moves flannel's DaemonSet to the pinned images with a rolling update, and restores the
// previous images if the new pods fail.
//
// The state is an annotation on the DaemonSet, which is written in the same request as the images.
package flannel

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/kubeapi"
	"github.com/mustermetal/muster/pkg/member"
)

const (
	pollInterval = 2 * time.Second
	// minReadySeconds keeps a pod that fails soon after it starts from reaching the next node.
	minReadySeconds = 10
	slowAfter       = 30 * time.Second // without progress, the pods are inspected at this interval
	nodeTimeout     = 5 * time.Minute
	seePods         = "see kubectl -n kube-flannel get pods -o wide"
)

// API gives access to flannel's objects in Kubernetes.
type API interface {
	DaemonSet(ctx context.Context, method string, body []byte, out any) error
	Pods(ctx context.Context) ([]Pod, error)
}

// Upgrader upgrades flannel on all nodes. It is not safe for concurrent use.
type Upgrader struct {
	Local
	Pins []cluster.Pin // the runtime pins in the spec
	API  API
	// ControlPlane reports whether this server is one. Workers have nothing to do.
	ControlPlane func() bool
	Pull         func(ctx context.Context, image string) error
	// Trial starts a pod on this node. flannel's readiness does not cover its CNI plugin.
	Trial interface {
		Check(ctx context.Context) error
		Run(ctx context.Context) error
	}

	settled bool // the last plan was empty
}

// target returns the pinned image for each container that has another one, and describes them.
func (u *Upgrader) target(current images) (next images, text string) {
	next = images{}
	var names []string
	for container, ref := range current {
		c := componentOf(ref)
		pin, _ := cluster.Lock{Artifacts: u.Pins}.Find(c.Name)
		if image, ok := pin.Image(); ok && !pin.Matches(c.Version, c.SHA256) {
			next[container] = image.String() + digestOf(pin)
			names = append(names, pin.Name+" "+pin.Version)
		}
	}
	slices.Sort(names)
	return next, strings.Join(slices.Compact(names), ", ")
}

func digestOf(p cluster.Pin) string { return "@sha256:" + cmp.Or(p.AMD64.SHA256, p.ARM64.SHA256) }

// Plan reports which images have to change, and forgets an attempt with other pins. It reads the
// DaemonSet every time, because an etcd restore can rewind it.
func (u *Upgrader) Plan(ctx context.Context) (member.RuntimePlan, error) {
	if len(u.Pins) == 0 || !u.ControlPlane() {
		return member.RuntimePlan{}, nil
	}
	d, err := u.read(ctx)
	if err != nil && !kubeapi.HasCode(err, http.StatusNotFound) { // the operator may have replaced flannel
		if u.settled { // an API outage must not show as a pending upgrade
			err = nil
		}
		return member.RuntimePlan{}, err
	}
	var todo member.RuntimePlan
	_, todo.Target = u.target(d.images())
	u.settled = false
	switch s := d.state(); {
	case u.owns(s):
		if todo.Target = s.Target; s.Restored {
			todo.Failure = s.Failure
		}
		return todo, nil
	case s.Target != "" && !s.Restored: // the pins changed during an update, which must not stay half done
		todo.Target = cmp.Or(todo.Target, "flannel's previous images")
	case s.Restored:
		if err := u.write(ctx, nil, nil); err != nil {
			return todo, err
		}
	}
	u.settled = todo.Target == ""
	return todo, nil
}

// owns reports whether a state belongs to an update to the current pins.
func (u *Upgrader) owns(s state) bool {
	next, _ := u.target(s.From)
	return len(s.To) > 0 && maps.Equal(s.From.with(next), s.To)
}

// Fetch pulls the images on this server, which shows that they exist, and checks that the update can finish.
func (u *Upgrader) Fetch(ctx context.Context) error {
	d, err := u.read(ctx)
	if err != nil {
		return err
	}
	// An unavailable pod uses up the rolling update's budget. If an update caused that, this one is the repair.
	if down := d.Status.DesiredNumberScheduled - d.Status.NumberAvailable; down > 0 && d.state().Target == "" {
		return fmt.Errorf("flannel is not ready on %d of %d nodes; repair or remove those nodes (%s)", down, d.Status.DesiredNumberScheduled, seePods)
	}
	next, _ := u.target(d.images())
	for _, ref := range next {
		// containerd stores an image by tag or by digest, not by both.
		if err := u.Pull(ctx, strings.Replace(ref, ":"+componentOf(ref).Version+"@", "@", 1)); err != nil {
			return err
		}
	}
	return u.Trial.Check(ctx)
}

// Upgrade starts or resumes the rolling update, and returns when it has finished or has been rolled back.
func (u *Upgrader) Upgrade(ctx context.Context, progress func(string)) error {
	d, err := u.read(ctx)
	if err != nil {
		return err
	}
	s := d.state()
	if !u.owns(s) {
		todo, err := u.Plan(ctx)
		if err != nil {
			return err
		}
		if s.From == nil { // else the current images are untested
			s.From = d.images()
		}
		next, _ := u.target(s.From)
		s = state{Target: todo.Target, From: s.From, To: s.From.with(next)}
		if err := u.write(ctx, s.To, &s); err != nil {
			return err
		}
	}
	if s.Failure == "" {
		if s.Failure, err = u.try(ctx, s, progress); err != nil {
			return err
		}
		if s.Failure == "" {
			return u.write(ctx, nil, nil)
		}
		if err := u.write(ctx, s.From, &s); err != nil {
			return err
		}
	}
	stuck, err := u.await(ctx, "rolling back flannel", s.From, progress)
	if err != nil {
		return err
	}
	if s.Restored = true; stuck != "" {
		s.Failure += "; the rollback is incomplete: " + stuck
	}
	return u.write(ctx, nil, &s)
}

func (u *Upgrader) try(ctx context.Context, s state, progress func(string)) (failure string, err error) {
	if failure, err = u.await(ctx, "rolling out "+s.Target, s.To, progress); failure != "" || err != nil {
		return failure, err
	}
	progress("starting a trial pod with " + s.Target)
	if err := u.Trial.Run(ctx); err != nil {
		return err.Error(), ctx.Err()
	}
	return "", nil
}

// await follows the rolling update. An API error is no verdict on the images.
func (u *Upgrader) await(ctx context.Context, doing string, want images, progress func(string)) (failure string, err error) {
	updated, advanced, inspected := 0, time.Now(), time.Now()
	for {
		d, err := u.read(ctx)
		if err != nil {
			return "", err
		}
		if s := d.Status; s.ObservedGeneration >= d.Metadata.Generation {
			if min(s.UpdatedNumberScheduled, s.NumberAvailable) >= s.DesiredNumberScheduled {
				return "", nil
			}
			if s.UpdatedNumberScheduled > updated {
				updated, advanced, inspected = s.UpdatedNumberScheduled, time.Now(), time.Now()
			}
			progress(fmt.Sprintf("%s: %d of %d nodes", doing, updated, s.DesiredNumberScheduled))
		}
		if time.Since(inspected) >= slowAfter {
			inspected = time.Now()
			switch problem, crashing, err := u.inspect(ctx, want); {
			case err != nil || crashing:
				return problem, err
			case time.Since(advanced) >= nodeTimeout:
				return fmt.Sprintf("no progress for %s: %s", nodeTimeout, cmp.Or(problem, seePods)), nil
			}
		}
		select {
		case <-ctx.Done():
			return "", ctx.Err()
		case <-time.After(pollInterval):
		}
	}
}
