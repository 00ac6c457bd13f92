package flannel

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/member"
)

const good, crashing, missing, noPods = "v0.28.12", "v0.28.13", "v0.28.14", "v0.28.15"

// controller is a DaemonSet on three nodes. It updates one node every 15 s, and stops at a pod that is not ready.
type controller struct {
	set     daemonSet
	changed time.Time
	down    bool // the API server
}

func newController() *controller {
	c := &controller{}
	c.set.Metadata.Annotations = map[string]string{}
	c.set.Spec.Template.Spec.Containers = []container{{"name": "kube-flannel", "image": "ghcr.io/flannel-io/flannel:v0.28.11", "workingDir": "/kept"}}
	return c
}

func (c *controller) version() string { return componentOf(c.set.images()["kube-flannel"]).Version }

func (c *controller) DaemonSet(_ context.Context, method string, body []byte, out any) error {
	if c.down {
		return errors.New("connection refused")
	}
	if method == http.MethodPatch {
		var patch daemonSet
		err := json.Unmarshal(body, &patch)
		if maps.Copy(c.set.Metadata.Annotations, patch.Metadata.Annotations); len(patch.images()) > 0 {
			c.set.Spec, c.changed = patch.Spec, time.Now()
		}
		return err
	}
	s, ready := &c.set.Status, int(min(3, time.Since(c.changed)/(15*time.Second)))
	if c.version() == crashing || c.version() == missing {
		ready = 0
	}
	s.DesiredNumberScheduled, s.UpdatedNumberScheduled, s.NumberAvailable = 3, min(3, ready+1), max(2, ready)
	data, err := json.Marshal(c.set)
	return errors.Join(err, json.Unmarshal(data, out))
}

func (c *controller) Pods(context.Context) ([]Pod, error) {
	status := map[string]string{crashing: `, "restartCount": 2`, missing: `, "state": {"waiting": {"reason": "ImagePullBackOff"}}`}[c.version()]
	p := Pod{Spec: c.set.Spec.Template.Spec}
	err := json.Unmarshal([]byte(`{"spec": {"nodeName": "w1"}, "status": {"containerStatuses": [{"name": "kube-flannel"`+status+`}]}}`), &p)
	return []Pod{p}, err
}

func (c *controller) Check(context.Context) error { return nil }

func (c *controller) Run(context.Context) error {
	if c.version() == noPods {
		return errors.New("new pods fail to start")
	}
	return nil
}

func (c *controller) upgrader(version string) *Upgrader {
	return &Upgrader{API: c, Trial: c, ControlPlane: func() bool { return true }, Pins: []cluster.Pin{{Name: "flannel", Version: version, AMD64: cluster.Digest{SHA256: fmt.Sprintf("%x", version)}}}}
}

// agent runs an agent whose spec pins a version, until it has finished or is stopped after limit.
func (c *controller) agent(t *testing.T, version string, limit time.Duration) member.RuntimePlan {
	ctx, cancel := context.WithTimeout(t.Context(), limit)
	defer cancel()
	u := c.upgrader(version)
	todo, err := u.Plan(ctx)
	if todo.Target != "" && todo.Failure == "" {
		if err = u.Upgrade(ctx, func(string) {}); err == nil {
			todo, err = u.Plan(ctx)
		}
	}
	if err != nil && ctx.Err() == nil {
		t.Fatal(err)
	}
	return todo
}

func TestUpgradeIsResumedAtAnyPoint(t *testing.T) {
	for version, want := range map[string]string{
		good:     good + " ",
		crashing: "v0.28.11 container kube-flannel on w1 keeps exiting (2 restarts)",
		missing:  "v0.28.11 no progress for 5m0s: container kube-flannel on w1 is not ready: ImagePullBackOff",
		noPods:   "v0.28.11 new pods fail to start",
	} {
		for _, stop := range []time.Duration{time.Second, 35 * time.Second, time.Minute, 310 * time.Second, time.Hour} {
			synctest.Test(t, func(t *testing.T) {
				c := newController()
				c.agent(t, version, stop)
				todo := c.agent(t, version, time.Hour)
				if got := c.version() + " " + todo.Failure; got != want || (todo.Target == "") != (version == good) {
					t.Errorf("%s, stopped after %s: got %q and %+v, want %q", version, stop, got, todo, want)
				}

				c = newController()
				c.agent(t, version, stop)
				todo = c.agent(t, "v0.28.11", time.Hour)
				if todo.Target != "" || c.version() != "v0.28.11" || c.set.state().Target != "" || !strings.Contains(fmt.Sprint(c.set), "/kept") {
					t.Errorf("%s, previous lock file applied after %s: got %+v and %+v", version, stop, todo, c.set)
				}
			})
		}
	}
}

func TestUpgradeWaitsForAllNodes(t *testing.T) {
	c := newController()
	c.changed = time.Now()
	if err := (&Upgrader{API: c}).Fetch(t.Context()); err == nil || !strings.Contains(err.Error(), "not ready on 1 of 3 nodes") {
		t.Errorf("got %v", err)
	}
}

func TestPlanFollowsTheDaemonSet(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newController()
		c.agent(t, good, time.Hour)
		u := c.upgrader(good)
		expect := func(when, target string, fails bool) {
			if todo, err := u.Plan(t.Context()); todo.Target != target || (err != nil) != fails {
				t.Errorf("%s: got %+v, %v, want the target %q", when, todo, err, target)
			}
		}
		expect("after the upgrade", "", false)
		c.down = true
		expect("while the API server is down", "", false)
		*c = *newController()
		expect("after a restore of an earlier snapshot", "flannel "+good, false)
		c.down = true
		expect("while the API server is down and the upgrade is pending", "", true)
	})
}
