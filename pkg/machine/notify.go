package machine

import (
	"context"
	"log/slog"

	"github.com/mustermetal/muster/pkg/systemd"
)

// Ready tells systemd that the agent is up, and feeds its watchdog from then on while
// alive returns nil.
func Ready(ctx context.Context, alive func() error, log *slog.Logger) {
	notifyOnce(log, systemd.Ready())
	go func() {
		stuck := func(err error) { log.Error("systemd watchdog failed", "error", err) }
		if err := systemd.Watchdog(ctx, alive, stuck); err != nil {
			stuck(err)
		}
	}()
}

func notifyOnce(log *slog.Logger, err error) {
	if err != nil {
		log.Debug("cannot notify systemd", "error", err)
	}
}
