package host

import (
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
)

func annotated(kind, namespace, name, grace string) map[string]string {
	return map[string]string{
		"io.kubernetes.cri.container-type": kind, "io.kubernetes.cri.sandbox-namespace": namespace,
		"io.kubernetes.cri.sandbox-name": "pod", "io.kubernetes.cri.container-name": name, graceAnnotation: grace,
	}
}

func TestContainerOf(t *testing.T) {
	for _, tt := range []struct {
		namespace, name, grace string
		turn                   int
		want                   time.Duration
	}{
		{"default", "web", "300", ordinaryPods, 5 * time.Minute},
		{"default", "web", "3600", ordinaryPods, longestGrace},
		{"default", "web", "", ordinaryPods, unknownGrace},
		{"default", "web", "-1", ordinaryPods, unknownGrace},
		{"default", "etcd", "30", ordinaryPods, 30 * time.Second},
		{"default", "kube-apiserver", "30", ordinaryPods, 30 * time.Second},
		{"kube-flannel", "kube-flannel", "30", systemPods, 30 * time.Second},
		{"kube-system", "kube-apiserver", "30", systemPods, apiServerGrace},
		{"kube-system", "etcd", "30", etcdPod, 30 * time.Second},
	} {
		if c, ok := containerOf(annotated("container", tt.namespace, tt.name, tt.grace)); !ok || c.turn != tt.turn || c.grace != tt.want {
			t.Errorf("%+v: %+v, %t", tt, c, ok)
		}
	}
}

// Processes stand for containers, and write down when they end.
func TestEndPods(t *testing.T) {
	root := t.TempDir()
	ends := filepath.Join(root, "ends")
	run := func(kind, namespace, name, grace, onTerm string) <-chan error {
		cmd := exec.CommandContext(t.Context(), "sh", "-c", fmt.Sprintf("trap '%s' TERM; echo; while :; do sleep 0.05; done", onTerm))
		cmd.Env = append(os.Environ(), "NAME="+name, "ENDS="+ends)
		out, err := cmd.StdoutPipe()
		if err = errors.Join(err, cmd.Start()); err != nil {
			t.Fatal(err)
		}
		_, err = bufio.NewReader(out).ReadByte()
		config, _ := json.Marshal(map[string]any{"annotations": annotated(kind, namespace, name, grace)})
		dir := filepath.Join(root, bundles, name)
		if err = errors.Join(err, os.MkdirAll(dir, 0o755), os.WriteFile(dir+"/config.json", config, 0o600), os.WriteFile(dir+"/init.pid", fmt.Append(nil, cmd.Process.Pid), 0o600)); err != nil {
			t.Fatal(err)
		}
		ended := make(chan error, 1)
		go func() { ended <- cmd.Wait() }()
		return ended
	}
	const note = `echo $NAME >> $ENDS; exit`
	run("container", "kube-system", "etcd", "30", note)
	run("container", "kube-system", "coredns", "30", "sleep 0.2; "+note)
	run("container", "default", "slow", "30", "sleep 0.5; "+note)
	run("sandbox", "default", "pause", "30", note)
	deaf := run("container", "default", "deaf", "0", "")
	if err := os.Mkdir(filepath.Join(root, bundles, "half-made"), 0o755); err != nil {
		t.Fatal(err)
	}
	if err := EndPods(t.Context(), root, slog.New(slog.DiscardHandler)); err != nil {
		t.Fatal(err)
	}
	got, _ := os.ReadFile(ends)
	if diff := cmp.Diff([]string{"slow", "coredns", "etcd"}, strings.Fields(string(got))); diff != "" {
		t.Errorf("ended (-want +got):\n%s", diff)
	}
	if err := <-deaf; err == nil || !strings.Contains(err.Error(), "killed") {
		t.Errorf("a container that ignores SIGTERM ended with %v", err)
	}
}
