package machine

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/mustermetal/muster/pkg/durable"
	"github.com/mustermetal/muster/pkg/internal/link"
	"github.com/mustermetal/muster/pkg/layout"
	"github.com/mustermetal/muster/pkg/machine/internal/teardown"
	"github.com/mustermetal/muster/pkg/plan"
)

// reloadTimeout limits the request to read the plan again. A process that exceeds it is restarted.
const reloadTimeout = 10 * time.Second

// unitControl starts and stops systemd units.
type unitControl interface {
	Start(ctx context.Context, unit string) error
	Stop(ctx context.Context, unit string) error
	Restart(ctx context.Context, unit string) error
}

// linkUnit runs muster-link.service and talks to its socket.
type linkUnit struct {
	*link.Client
	units   unitControl
	plan    string // the path of its plan
	kubeVIP teardown.NetworkReset
	log     *slog.Logger
}

func newLinkUnit(units unitControl, log *slog.Logger) linkUnit {
	return linkUnit{Client: link.NewClient(layout.LinkSock), units: units, plan: layout.LinkPlan, kubeVIP: teardown.NewNetworkReset(), log: log}
}

// Start writes the plan, and starts the unit or has it reload. It reloads even an unchanged plan,
// because a previous agent may have crashed after writing it. A process from before an agent upgrade
// keeps running unless it rejects the plan.
func (l linkUnit) Start(ctx context.Context, p plan.Link) error {
	data, err := link.MarshalPlan(p)
	if err != nil {
		return err
	}
	if err := l.kubeVIP.RetireKubeVIP(ctx, p.ElasticIPs, l.log); err != nil {
		return err
	}
	if err := durable.WriteFile(l.plan, data, 0o600); err != nil {
		return err
	}
	if err := l.units.Start(ctx, layout.UnitLink); err != nil {
		return err
	}
	brief, cancel := context.WithTimeout(ctx, reloadTimeout)
	defer cancel()
	if err = l.Reload(brief); err == nil || ctx.Err() != nil {
		return err
	}
	l.log.Warn("muster-link did not accept its plan; restarting it", "error", err)
	if err := l.units.Restart(ctx, layout.UnitLink); err != nil {
		return fmt.Errorf("applying the plan of muster-link: %w", err)
	}
	return nil
}

// Stop stops the unit, and removes its plan and any address that a killed process left behind.
func (l linkUnit) Stop(ctx context.Context) error {
	if err := l.units.Stop(ctx, layout.UnitLink); err != nil {
		return err
	}
	return teardown.ClearLink(l.plan)
}

// Planned returns the stored plan. A plan that cannot be read has no addresses.
func (l linkUnit) Planned() (p plan.Link, exists bool, err error) {
	if p, err = link.ReadPlan(l.plan); errors.Is(err, link.ErrNoPlan) {
		return plan.Link{}, false, nil
	}
	return p, true, err
}
