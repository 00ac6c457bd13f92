package machine

import (
	"context"
	"errors"
	"log/slog"

	"github.com/mustermetal/muster/pkg/announce"
	"github.com/mustermetal/muster/pkg/ipc"
	"github.com/mustermetal/muster/pkg/layout"
	"github.com/mustermetal/muster/pkg/systemd"
)

// Announce runs the BGP speaker until it is told to stop. It reads its plan again
// whenever reload says so.
func Announce(ctx context.Context, planFile, socket string, reload <-chan struct{}, log *slog.Logger) error {
	err := announce.Run(ctx, announce.Options{
		PlanFile: planFile,
		Worked:   layout.ServicesWork,
		Socket:   socket,
		Reload:   reload,
		Notify: func(state string) {
			if err := systemd.Notify(state); err != nil {
				log.Warn("cannot notify systemd", "err", err)
			}
		},
		Log: log,
	})
	switch {
	case errors.Is(err, announce.ErrPlan):
		return ipc.OfKind(err, ErrConfig)
	case errors.Is(err, announce.ErrNoPlan):
		return ipc.OfKind(err, ErrNotYet)
	}
	return err
}
