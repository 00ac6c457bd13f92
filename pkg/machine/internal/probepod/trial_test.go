package probepod

import (
	"context"
	"fmt"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mustermetal/muster/pkg/layout"
)

func TestTrial(t *testing.T) {
	const failure = `level=error msg="RunPodSandbox for name:\"%s-w1\" failed, error" error="rpc error: code = Unknown desc = plugin type=\"bridge\" failed"` + "\n"
	const timeout = "2m0s: no new pod ran for 10s within 2m0s: see journalctl -u containerd -u kubelet"
	for name, tt := range map[string]struct {
		starts, lives, errorEvery int64 // seconds
		want                      string
	}{
		"healthy":        {3, 999, 999, "13s: <nil>"},
		"two errors":     {30, 999, 12, "40s: <nil>"},
		"broken plugin":  {999, 999, 12, `36s: new pods fail to start: plugin type="bridge" failed`},
		"hanging":        {999, 999, 999, timeout},
		"keeps crashing": {3, 5, 999, timeout},
	} {
		s := newServer(t)
		synctest.Test(t, func(t *testing.T) {
			start, pod := time.Now(), ""
			seconds := func() int64 { return int64(time.Since(start).Seconds()) }
			err := Trial{Root: s.Root, Began: func(_ context.Context, container string) (time.Time, error) {
				data, err := os.ReadFile(s.path(layout.TrialPod))
				if pod = container; seconds() < tt.starts || !strings.Contains(string(data), "- name: "+container+"\n") {
					return time.Time{}, err
				}
				return time.Unix(seconds()/tt.lives, 0), nil
			}, Journal: func(context.Context) ([]byte, error) {
				return []byte(strings.Repeat(fmt.Sprintf(failure, pod), int(seconds()/tt.errorEvery)) + fmt.Sprintf(failure, "other")), nil
			}}.Run(t.Context())
			if got := fmt.Sprintf("%s: %v", time.Since(start), err); got != tt.want {
				t.Errorf("%s: got %q, want %q", name, got, tt.want)
			}
		})
		if left, _ := os.ReadDir(s.path(layout.Manifests)); len(left) > 0 {
			t.Errorf("%s: left behind: %v", name, left)
		}
	}
}
