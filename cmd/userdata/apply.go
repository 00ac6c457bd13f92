package main

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"strconv"
	"strings"
	"time"

	"github.com/mustermetal/muster/cmd/userdata/internal/follow"
	"github.com/mustermetal/muster/cmd/userdata/internal/remote"
	"github.com/mustermetal/muster/pkg/change"
	"github.com/mustermetal/muster/pkg/cli"
)

// exitRolledBack tells a rollback from failures that a retry can fix.
const exitRolledBack = 3

var applyCommand = cli.Command{
	Name: "apply", Args: "[-f FILE] [--lock FILE] [--on SERVER] [--dry-run | --yes] [--revision N] [--reconfigure] [--no-wait] [-o text|json]",
	Summary: "apply the cluster file to the running cluster, and follow the rollout",
	Help: `Sends the cluster file, its lock file and the files that it references to a control plane
over SSH. The cluster secret is not sent. The command shows the changes, asks for
confirmation, and follows the rollout until every server has finished. Without a terminal
and without --yes, it stops after showing the changes.

The servers carry out the rollout themselves. If you interrupt the command, run it again
to keep following. If upkeep is paused or the maintenance window is closed, it exits with
0 once the servers have saved the revision. Host settings, such as containerd's or the
firewall, are tried on one server first, and do not wait for the window.

Examples:
  userdata apply
  userdata apply --dry-run -o json | jq .changes
  userdata apply --revision 3 --yes --timeout 1h     # only if revision 3 is still the latest

Exit codes: 0 success, 1 declined or not finished, 3 the change was rolled back,
` + remoteExitCodes,
	Flags: func(set *flag.FlagSet) cli.Run {
		o := applyOptions{conn: connectionFlags(set), lock: lockFlag(set)}
		set.String("o", "text", "the output `format`: text or json")
		set.BoolVar(&o.yes, "yes", false, "apply without asking")
		set.BoolVar(&o.dryRun, "dry-run", false, "only show the changes")
		set.BoolVar(&o.noWait, "no-wait", false, "do not follow the rollout")
		set.BoolVar(&o.reconfigure, "reconfigure", false, "roll out the configuration even if it is unchanged, to overwrite drift or retry")
		set.Int64Var(&o.revision, "revision", -1, "apply only if this `revision` is still the latest")
		cli.DurationVar(set, &o.timeout, "timeout", 0, "stop following the rollout after this `time`")
		return o.run
	},
}

type applyOptions struct {
	conn                *connection
	lock                *string
	yes, dryRun, noWait bool
	reconfigure         bool
	revision            int64
	timeout             time.Duration
}

// applyReply is the output of bootstrap apply -o json.
type applyReply struct {
	Was, Is uint64
	Changes []change.Change
	Next    []string

	fields map[string]any // all of them, including those of newer agents
}

func (o *applyOptions) run(ctx context.Context, s cli.Streams, _ []string) error {
	if o.yes && o.dryRun {
		return cli.Wrong(errors.New("--dry-run cannot be combined with --yes"))
	}
	files, err := readBundle(s, o.conn.file, *o.lock)
	if err != nil {
		return err
	}
	servers, err := o.conn.to(s, files.cluster)
	if err != nil {
		return err
	}
	p := poller{servers: servers}
	defer p.close()
	if p.session, err = servers.Connect(ctx, remote.ControlPlane); err != nil {
		return err
	}
	file, err := files.upload(ctx, p.session)
	if err != nil {
		return err
	}
	out := s
	if s.JSON {
		s.Out = s.Err
	}
	o.dryRun = o.dryRun || !o.yes && !isTerminal(s.In)
	reply, err := o.submit(ctx, s, p.session, file)
	if err == nil && !o.dryRun && !o.noWait {
		reply.fields["rollout"], err = o.follow(ctx, s, &p, reply.Is)
	}
	if s.JSON && reply.fields != nil {
		return cmp.Or(err, out.WriteJSON(reply.fields))
	}
	return err
}

// submit shows the dry run, and saves the revision once it is confirmed.
func (o *applyOptions) submit(ctx context.Context, s cli.Streams, session *remote.Session, file string) (applyReply, error) {
	fmt.Fprintf(s.Err, "Comparing with the running cluster on %s...\n", session.Name)
	preview, err := o.call(ctx, session, "-f", file, "--revision", strconv.FormatInt(o.revision, 10))
	if preview.fields != nil {
		preview.write(s.Out)
	}
	switch {
	case err != nil || preview.Is == preview.Was:
		return preview, err
	case o.dryRun:
		fmt.Fprintf(s.Out, "Dry run: nothing was changed. To proceed, run userdata apply with --revision %d --yes.\n", preview.Was)
		return preview, nil
	case !o.yes && !confirm(ctx, s, "Apply these changes?"):
		return preview, errors.New("cancelled; nothing was changed")
	}
	saved, err := o.call(ctx, session, "-f", file, "--revision", strconv.FormatUint(preview.Was, 10), "--yes")
	if errors.Is(err, remote.ErrLost) || err != nil && ctx.Err() != nil {
		err = fmt.Errorf("%w; the revision may have been saved, so run userdata apply again to check", err)
	} else if err == nil {
		fmt.Fprintf(s.Out, "Saved revision %d.\n", saved.Is)
	}
	return saved, err
}

// call returns both a reply and an error if the changes are refused.
func (o *applyOptions) call(ctx context.Context, session *remote.Session, args ...string) (applyReply, error) {
	if o.reconfigure { // earlier agents do not have the flag
		args = append(args, "--reconfigure")
	}
	reply := applyReply{}
	out, err := session.Bootstrap(ctx, nil, append([]string{"apply", "-o", "json"}, args...)...)
	if err = cmp.Or(err, decodeReply(out, &reply), decodeReply(out, &reply.fields)); err == nil && reply.fields == nil {
		err = fmt.Errorf("%s sent an empty reply", session.Name)
	}
	return reply, err
}

func (r applyReply) write(w io.Writer) {
	if len(r.Changes) == 0 {
		fmt.Fprintf(w, "No changes from the latest revision (%d).\n", r.Was)
	} else {
		fmt.Fprintf(w, "Changes from spec revision %d:\n%s", r.Was, change.Text(r.Changes))
	}
	for _, note := range r.Next {
		fmt.Fprintln(w, note)
	}
}

func confirm(ctx context.Context, s cli.Streams, question string) bool {
	fmt.Fprint(s.Err, question, " [y/N] ")
	answer := make(chan string, 1)
	go func() {
		line, _ := bufio.NewReader(s.In).ReadString('\n') // no answer means no
		answer <- strings.ToLower(strings.TrimSpace(line))
	}()
	select {
	case line := <-answer:
		return line == "y" || line == "yes"
	case <-ctx.Done():
		return false
	}
}

func (o *applyOptions) follow(ctx context.Context, s cli.Streams, p *poller, revision uint64) (follow.Progress, error) {
	ctx, cancel := withTimeout(ctx, o.timeout)
	defer cancel()
	progress, err := p.until(ctx, s.Err, "up to date", func(status follow.Status) follow.Progress {
		return follow.Rollout(status, revision, p.servers.File.Spec.Upkeep)
	})
	switch progress.State {
	case follow.Running:
		err = fmt.Errorf("%w\nThe rollout of revision %d continues; run userdata apply again to follow it", err, revision)
	case follow.RolledBack:
		err = cli.Exit(exitRolledBack, fmt.Errorf("revision %d was rolled back on %s\nCorrect or revert the change, and run userdata apply again", revision, progress.Reason))
	case follow.Incomplete:
		err = fmt.Errorf("revision %d has reached %d of %d servers (%s); the others will apply it when they are back", revision, progress.Done, progress.Servers, progress.Reason)
	case follow.Deferred:
		fmt.Fprintf(s.Out, "The rollout of revision %d is deferred on %s: %s.\n", revision, count(len(progress.Pending), "server"), progress.Reason)
	case follow.Complete:
		fmt.Fprintf(s.Out, "Revision %d is rolled out to %s.\n", revision, count(progress.Done, "server"))
	}
	return progress, err
}
