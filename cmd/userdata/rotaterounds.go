package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sync/errgroup"

	"github.com/mustermetal/muster/cmd/userdata/internal/follow"
	"github.com/mustermetal/muster/cmd/userdata/internal/remote"
	"github.com/mustermetal/muster/pkg/cli"
	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/input"
	"github.com/mustermetal/muster/pkg/member"
)

const (
	// A step is refused while the agents that took the previous one are restarting.
	stepAttempts    = 30
	parallelWorkers = 8
)

// secretRollout runs the three rounds of bootstrap rotate. A server skips the steps that it has
// completed, so an interrupted rollout is resumed by running it again.
type secretRollout struct {
	conn  *connection
	files secretFiles
	skip  []string

	servers *remote.Cluster
	secret  cluster.Secret
	resumed bool
}

func (r *secretRollout) run(ctx context.Context, s cli.Streams) (err error) {
	if r.servers, err = r.conn.open(s); err != nil {
		return err
	}
	members, err := r.members(ctx, s)
	if err != nil {
		return err
	}
	old, err := r.loadSecret(ctx, s)
	if err != nil {
		return err
	}
	for i, step := range []string{"accept", "use", "forget"} {
		fmt.Fprintf(s.Err, "Round %d of 3: %s\n", i+1, step)
		if err := r.round(ctx, s, step, members); err != nil {
			return fmt.Errorf("%w\nThe rotation is unfinished. Run userdata rotate --rollout again to resume; add --skip NAME for a server that is powered off", err)
		}
	}
	fmt.Fprintf(s.Out, "The new secret is in use on %s. Render the user-data again, and replace the copies stored at your provider.\n", count(len(members), "server"))
	if r.resumed && len(r.skip) == 0 { // the file may be left from a rotation that finished long ago
		fmt.Fprintln(s.Out, "This completed an earlier rotation, and created no secret. To replace the current secret, run userdata rotate --rollout again.")
	}
	if len(r.skip) > 0 {
		fmt.Fprintf(s.Out, "Skipped: %s. Run userdata rotate --rollout again when they are back; until then, the other agents ignore them.\n", strings.Join(r.skip, ", "))
	} else if old != "" {
		return os.Remove(old)
	}
	return nil
}

// members returns the servers to rotate. A server that is missing from the list would be locked out.
func (r *secretRollout) members(ctx context.Context, s cli.Streams) ([]member.Status, error) {
	p := poller{servers: r.servers}
	defer p.close()
	status, err := p.status(ctx)
	for i := 0; err == nil && status.IsPartial() && len(status.Members()) <= 1; i++ {
		if i == stepAttempts {
			return nil, cli.Exit(cli.Unavailable, fmt.Errorf("%s cannot list the cluster's members; see userdata status", p.session.Name))
		} else if i == 0 {
			fmt.Fprintf(s.Err, "Waiting for %s to list the members...\n", p.session.Name)
		}
		if err = sleep(ctx, pollInterval); err == nil {
			status, err = p.status(ctx)
		}
	}
	if err != nil {
		return nil, err
	}
	members := status.Members()
	if slices.ContainsFunc(members, func(m member.Status) bool { return m.Agent.State == member.AgentTrial }) {
		return nil, cli.Exit(cli.Permission, errors.New("an agent upgrade is in progress, and restarting the agent could roll it back; try again when userdata status shows that it has finished"))
	}
	for _, name := range r.skip {
		if !slices.ContainsFunc(members, func(m member.Status) bool { return m.Name == name && m.Time.IsZero() }) {
			return nil, cli.Wrong(fmt.Errorf("--skip: %q is not an unreachable member; every running agent must take part", name))
		}
	}
	return slices.DeleteFunc(members, func(m member.Status) bool { return slices.Contains(r.skip, m.Name) }), nil
}

// loadSecret creates the new secret unless it exists already, and returns the file with the old one.
func (r *secretRollout) loadSecret(ctx context.Context, s cli.Streams) (old string, err error) {
	c, dir := r.servers.File, filepath.Dir(r.conn.file)
	if r.files.secret == "" && !c.Spec.SecretFrom.IsZero() {
		fmt.Fprintln(s.Err, "Rolling out the secret in spec.secretFrom. No new secret is created.")
		r.secret, err = r.files.fetch(ctx, s, dir, c.Spec.SecretFrom)
		return "", err
	}
	file := cmp.Or(r.files.secret, filepath.Join(dir, c.Metadata.Name+".secret"))
	if _, encrypted := input.CutExtension(file, ".age"); encrypted {
		fmt.Fprintf(s.Err, "Rolling out the secret in %s. No new secret is created.\n", file)
	} else if old, err = file+".old", r.start(s, file); err != nil {
		return "", err
	}
	r.secret, err = r.files.readSecret(file, "specify it with --secret", cluster.ParseSecret)
	return old, err
}

func (r *secretRollout) start(s cli.Streams, file string) error {
	if old, err := os.Stat(file + ".old"); err == nil {
		if current, err := os.Stat(file); err != nil || !os.SameFile(old, current) {
			fmt.Fprintf(s.Err, "Resuming the rotation to the secret in %s, because %[1]s.old exists. No new secret is created.\n", file)
			r.resumed = true
			return nil //nolint:nilerr // reading the secret reports it
		}
		if err := os.Remove(file + ".old"); err != nil { // an earlier run stopped before it wrote the new secret
			return err
		}
	}
	if err := renewSecret(file); err != nil {
		return err
	}
	fmt.Fprintf(s.Err, "Wrote a new secret to %s.\n", file)
	return nil
}

// round restarts the agents of control planes one at a time, and those of workers in parallel.
func (r *secretRollout) round(ctx context.Context, s cli.Streams, step string, members []member.Status) error {
	for _, m := range members {
		if m.Role == member.ControlPlane {
			if err := r.step(ctx, s, step, m); err != nil {
				return err
			}
		}
	}
	workers, ctx := errgroup.WithContext(ctx)
	workers.SetLimit(parallelWorkers)
	for _, m := range members {
		if m.Role != member.ControlPlane {
			workers.Go(func() error { return r.step(ctx, s, step, m) })
		}
	}
	return workers.Wait()
}

func (r *secretRollout) step(ctx context.Context, s cli.Streams, step string, m member.Status) error {
	session, err := r.servers.ConnectTo(ctx, m.Name, remote.AnyServer)
	if err != nil {
		return err
	}
	defer session.Close()
	for attempt := 1; ; attempt++ {
		_, err := session.Bootstrap(ctx, []byte(r.secret.Reveal()), "rotate", step, "--yes")
		if err == nil && m.Role == member.ControlPlane && isReady(m) {
			err = checkReady(ctx, session)
		}
		if err == nil {
			fmt.Fprintf(s.Err, "  %s: done\n", m.Name)
			return nil
		}
		if code := cli.CodeOf(err); attempt == stepAttempts || errors.Is(err, remote.ErrLost) || code != cli.Unavailable && code != cli.Permission {
			return err
		} else if attempt == 3 {
			fmt.Fprintf(s.Err, "  %v (retrying)\n", err)
		}
		if err := sleep(ctx, pollInterval); err != nil {
			return err
		}
	}
}

func isReady(m member.Status) bool { return m.Phase == member.Ready && !m.Time.IsZero() }

// checkReady is needed because systemd reports a restart as complete before the agent serves its peers.
func checkReady(ctx context.Context, session *remote.Session) error {
	var status follow.Status
	out, err := session.Bootstrap(ctx, nil, "status", "-o", "json")
	if err := cmp.Or(err, decodeReply(out, &status)); err != nil {
		return err
	}
	if !slices.ContainsFunc(status.Servers, func(m member.Status) bool { return m.Name == session.Name && isReady(m) }) {
		return cli.Exit(cli.Unavailable, fmt.Errorf("%s is not ready after its agent restarted; see userdata status", session.Name))
	}
	return nil
}
