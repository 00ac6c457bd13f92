package machine

import (
	"context"
	"errors"
	"log/slog"

	"github.com/mustermetal/muster/pkg/internal/link"
	"github.com/mustermetal/muster/pkg/ipc"
	"github.com/mustermetal/muster/pkg/layout"
	"github.com/mustermetal/muster/pkg/systemd"
)

// RunLink runs the process of muster-link.service until ctx ends.
func RunLink(ctx context.Context, planFile, socket string, log *slog.Logger) error {
	err := link.Run(ctx, link.Options{
		PlanFile: planFile,
		Socket:   socket,
		Worked:   layout.ServicesWork,
		Notify: func(state string) {
			if err := systemd.Notify(state); err != nil {
				log.Warn("cannot notify systemd", "err", err)
			}
		},
		Log: log,
	})
	switch {
	case errors.Is(err, link.ErrPlan):
		return ipc.OfKind(err, ErrConfig)
	case errors.Is(err, link.ErrNoPlan):
		return ipc.OfKind(err, ErrNotYet)
	}
	return err
}
