package machine

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"runtime"
	"sync"
	"time"

	"github.com/mustermetal/muster/pkg/bootstrap"
	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/durable"
	"github.com/mustermetal/muster/pkg/host"
	"github.com/mustermetal/muster/pkg/layout"
	"github.com/mustermetal/muster/pkg/member"
	"github.com/mustermetal/muster/pkg/systemd"
	"github.com/mustermetal/muster/pkg/upgrade"
)

// program is the agent's own, for the flow.
type program struct {
	source func() cluster.AgentSource // of the cluster file in force
	store  interface {
		Fetch(ctx context.Context, pins []cluster.Pin, report func(member.Fetching)) error
		Keep(sums ...string) error
	}
	units interface {
		Start(ctx context.Context, unit string) error
	}
	own func() (string, error)
}

func newProgram(c cluster.Cluster, have *artifacts, units *systemd.Manager) program {
	return program{
		source: func() cluster.AgentSource { return c.Spec.Agent }, store: have.agents, units: units,
		// The file may be another one by now; this is the one that runs.
		own: sync.OnceValues(func() (string, error) {
			sum, err := upgrade.Sum("/proc/self/exe")
			if err != nil {
				return "", fmt.Errorf("reading the agent binary: %w", err)
			}
			return sum, nil
		}),
	}
}

// Running implements bootstrap.Program.
func (p program) Running() (string, error) { return p.own() }

// Pinned implements bootstrap.Program.
func (p program) Pinned() string { return p.source().SHA256[runtime.GOARCH] }

// Last implements bootstrap.Program.
func (p program) Last() (bootstrap.Exchange, error) {
	o, err := upgrade.Read(layout.Upgrade)
	if err != nil || o == nil {
		return bootstrap.Exchange{}, err
	}
	last := bootstrap.Exchange{To: o.To, UnderWay: !o.Stage.Over()}
	if o.Stage == upgrade.RolledBack {
		last.Returned = o.Why
	}
	return last, nil
}

// Fetch implements bootstrap.Program.
func (p program) Fetch(ctx context.Context, sum string) error {
	digest := cluster.Digest{SHA256: sum}
	pin := cluster.Pin{Name: cluster.AgentArtifact, URLs: p.source().URLs, AMD64: digest, ARM64: digest}
	return p.store.Fetch(ctx, []cluster.Pin{pin}, func(member.Fetching) {})
}

// Keep implements bootstrap.Program.
func (p program) Keep(sums ...string) error { return p.store.Keep(sums...) }

// Exchange implements bootstrap.Program: it keeps this program beside its place, and
// has it carry the order out, in a unit of its own.
func (p program) Exchange(ctx context.Context, sum string) error {
	own, err := p.own()
	if err != nil {
		return err
	}
	source := p.source()
	if source.SHA256[runtime.GOARCH] != sum {
		return errors.New("the spec now pins a different agent")
	}
	if len(source.URLs) == 0 {
		return errors.New("spec.agent.urls is empty, so muster-fetch could not download the agent at boot")
	}
	data, err := os.ReadFile("/proc/self/exe")
	if err != nil {
		return fmt.Errorf("backing up the running agent: %w", err)
	}
	env, err := os.ReadFile(layout.FetchEnv)
	if err != nil {
		return fmt.Errorf("reading the muster-fetch environment file: %w", err)
	}
	if err := durable.WriteFile(ownPrefix().FormerAgent(), data, 0o755); err != nil {
		return err
	}
	order := upgrade.Order{From: own, To: sum, Stage: upgrade.Install, Since: time.Now(), FormerEnv: string(env), Env: source.FetchEnv()}
	if err := order.Write(layout.Upgrade, durable.WriteFile); err != nil {
		return err
	}
	return p.units.Start(ctx, layout.UnitUpgrade)
}

// GoOn implements bootstrap.Program.
func (p program) GoOn(ctx context.Context) error { return p.units.Start(ctx, layout.UnitUpgrade) }

// Exchange goes on with an exchange of the agent's program; ask asks the agent that runs
// for its sum, and whether it is ready.
func Exchange(ctx context.Context, ask func(context.Context) (sum string, ready bool, err error), log *slog.Logger) error {
	units, err := systemd.Open(ctx, layout.UnitDir, durable.WriteFile)
	if err != nil {
		return err
	}
	defer units.Close()
	prefix := ownPrefix()
	e := upgrade.Exchange{
		Path: layout.Upgrade, Program: prefix.Agent(), Former: prefix.FormerAgent(), Part: prefix.AgentPart(), Env: layout.FetchEnv,
		Candidates: layout.Agents, Write: durable.WriteFile, Units: upgradeUnits{units}, Now: time.Now, Log: log, Agent: ask,
		Try: func(ctx context.Context, program string) error {
			// What the kubelet's unit asks of it: it reads the state of this server.
			_, err := host.Run(ctx, program, "fence", "check-kubelet")
			return err
		},
	}
	return e.Run(ctx)
}

// upgradeUnits are the units that run from the agent's program. The speaker is none of
// them: it goes on from the former program, so that no route moves.
type upgradeUnits struct{ *systemd.Manager }

func (u upgradeUnits) RestartAgent(ctx context.Context) error {
	return u.Restart(ctx, layout.UnitAgent)
}

func (u upgradeUnits) Run(ctx context.Context) (invocation string, failed bool, err error) {
	o, err := u.State(ctx, layout.UnitAgent)
	return o.Invocation, o.ActiveState == "failed", err
}

func (u upgradeUnits) RestartDirectory(ctx context.Context) error {
	o, err := u.State(ctx, layout.UnitDirectory)
	if err != nil || o.ActiveState == "inactive" { // workers have none
		return err
	}
	return u.Restart(ctx, layout.UnitDirectory)
}
