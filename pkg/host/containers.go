package host

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/mustermetal/muster/pkg/internal/egress"
	"github.com/mustermetal/muster/pkg/layout"
)

// Containers are those of the static pods on this server, asked of containerd: the API
// server cannot restart one, since the pods that it shows are mirrors.
type Containers struct {
	Prefix layout.Prefix
	Run    func(ctx context.Context, name string, args ...string) ([]byte, error) // see Run
	Root   string                                                                 // "/"; another directory in tests
}

// Began says since when a container of that name runs; no time when none does.
func (c Containers) Began(ctx context.Context, name string) (time.Time, error) {
	id, err := c.running(ctx, name)
	if err != nil || id == "" {
		return time.Time{}, err
	}
	out, err := c.ctr(ctx, "containers", "info", id)
	if err != nil {
		return time.Time{}, err
	}
	var info struct{ CreatedAt time.Time }
	if err := json.Unmarshal(out, &info); err != nil {
		return time.Time{}, fmt.Errorf("parsing containerd's information for container %s: %w", id, err)
	}
	return info.CreatedAt, nil
}

// End ends it, and the kubelet starts another one.
func (c Containers) End(ctx context.Context, name string) error {
	id, err := c.running(ctx, name)
	if err != nil || id == "" {
		return err
	}
	_, err = c.ctr(ctx, "tasks", "kill", "--signal", "SIGTERM", id)
	return err
}

// Halt returns when it has ended. It is killed after grace.
func (c Containers) Halt(ctx context.Context, name string, grace time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, 45*time.Second)
	defer cancel()
	look := time.NewTicker(time.Second)
	defer look.Stop()
	for began := time.Now(); ; <-look.C {
		id, err := c.running(ctx, name)
		if err != nil {
			return fmt.Errorf("stopping %s: %w", name, err)
		}
		if id == "" {
			return nil
		}
		signal := "SIGTERM"
		if time.Since(began) >= grace {
			signal = "SIGKILL"
		}
		_, _ = c.ctr(ctx, "tasks", "kill", "--signal", signal, id) // the next look shows
	}
}

// Etcdutl runs that program of etcd's image, without a network. It sees a database as /etcd.db.
func (c Containers) Etcdutl(ctx context.Context, image, database string, args ...string) ([]byte, error) {
	const name = "muster-restore"
	if has, err := c.ctr(ctx, "images", "list", "--quiet"); err == nil && !slices.Contains(strings.Fields(string(has)), image) {
		if err := c.pull(ctx, image); err != nil {
			return nil, err
		}
	}
	for _, left := range [][]string{{"tasks", "delete", "--force", name}, {"containers", "delete", name}} {
		_, _ = c.ctr(ctx, left...) // by a run that was cut off
	}
	return c.ctr(ctx, append([]string{"run", "--rm", "--mount", "type=bind,options=rbind:ro,dst=/etcd.db,src=" + database,
		"--mount", "type=bind,options=rbind:rw,dst=" + layout.EtcdData + ",src=" + layout.EtcdData, image, name, "etcdutl"}, args...)...)
}

// pull prefers crictl, which also uses credentials from spec.containerd.extra, but the server may
// not have it. With either program the daemon downloads the image, so neither needs spec.proxy.
func (c Containers) pull(ctx context.Context, image string) error {
	crictl, socket := c.Prefix.Bin()+"/crictl", "unix://"+filepath.Join(c.Root, layout.Containerd)
	if _, err := os.Stat(filepath.Join(c.Root, crictl)); err == nil {
		_, err := c.Run(ctx, crictl, "--runtime-endpoint", socket, "--image-endpoint", socket, "pull", image)
		return egress.ExplainPull(err)
	}
	_, err := c.ctr(ctx, "images", "pull", "--hosts-dir", registries, image)
	return egress.ExplainPull(err)
}

// running is the id of the container that runs; the kubelet keeps an ended one beside it.
func (c Containers) running(ctx context.Context, name string) (string, error) {
	of := fmt.Sprintf(`labels."io.kubernetes.pod.namespace"==kube-system,labels."io.kubernetes.container.name"==%s,labels."io.cri-containerd.kind"==container`, name)
	named, err := c.ctr(ctx, "containers", "list", "--quiet", of)
	if err != nil {
		return "", err
	}
	tasks, err := c.ctr(ctx, "tasks", "list")
	if err != nil {
		return "", err
	}
	ids := strings.Fields(string(named))
	for line := range strings.Lines(string(tasks)) { // TASK PID STATUS
		if f := strings.Fields(line); len(f) == 3 && f[2] == "RUNNING" && slices.Contains(ids, f[0]) {
			return f[0], nil
		}
	}
	return "", nil
}

func (c Containers) ctr(ctx context.Context, args ...string) ([]byte, error) {
	out, err := c.Run(ctx, c.Prefix.Bin()+"/ctr", append([]string{"--address", filepath.Join(c.Root, layout.Containerd), "--namespace", "k8s.io"}, args...)...)
	if err != nil {
		return nil, fmt.Errorf("querying containerd: %w", err)
	}
	return out, nil
}
