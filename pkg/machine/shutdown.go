package machine

import (
	"context"
	"log/slog"
	"os/exec"
	"strings"

	"github.com/mustermetal/muster/pkg/host"
)

// EndPods ends the pods if the server is shutting down. Whoever merely stops or restarts
// the unit does not mean that.
func EndPods(ctx context.Context, log *slog.Logger) error {
	out, _ := exec.CommandContext(ctx, "systemctl", "is-system-running").Output() // its exit code says "not running"
	if state := strings.TrimSpace(string(out)); state != "stopping" {
		log.Info("this server is not shutting down, so its pods keep running", "systemd", state)
		return nil
	}
	return host.EndPods(ctx, "/", log)
}
