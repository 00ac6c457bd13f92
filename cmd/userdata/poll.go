package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"regexp"
	"strings"
	"time"

	"github.com/mustermetal/muster/cmd/userdata/internal/follow"
	"github.com/mustermetal/muster/cmd/userdata/internal/remote"
	"github.com/mustermetal/muster/pkg/cli"
	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/member"
)

// pollInterval is the pause between status requests. Tests shorten it.
var pollInterval = 2 * time.Second

const (
	readTimeout = 30 * time.Second
	// maxBadReads outlasts an agent restart. After that, another server is tried.
	maxBadReads = 10
	// loginGrace covers the first boot, when sshd can start before the user's key is installed.
	loginGrace = 2 * time.Minute
)

// poller repeats read-only commands over one connection, and replaces the connection when it fails.
type poller struct {
	servers      *remote.Cluster
	session      *remote.Session
	badReads     int
	refusedSince time.Time
}

func (p *poller) close() {
	if p.session != nil {
		p.servers.Avoid(p.session.Name)
		p.session.Close()
	}
	p.session, p.badReads = nil, 0
}

// read runs a bootstrap command. It counts as a bad read until the caller resets badReads.
func (p *poller) read(ctx context.Context, args ...string) (out []byte, err error) {
	if p.badReads++; p.badReads > maxBadReads {
		p.close()
	}
	if p.session == nil {
		if p.session, err = p.servers.Connect(ctx, remote.RunningAgent); err != nil {
			return nil, err
		}
	}
	ctx, cancel := context.WithTimeoutCause(ctx, readTimeout, remote.ErrLost)
	defer cancel()
	if out, err = p.session.Bootstrap(ctx, nil, args...); errors.Is(err, remote.ErrLost) {
		p.close()
	}
	return out, err
}

func (p *poller) status(ctx context.Context) (status follow.Status, err error) {
	out, err := p.read(ctx, "status", "-o", "json")
	if err != nil {
		return status, err
	}
	if err := decodeReply(out, &status); err != nil || status.IsPartial() {
		return status, err
	}
	var members []member.Member
	for _, m := range status.Members() {
		members = append(members, m.Member)
	}
	p.servers.Remember(members)
	p.badReads = 0
	return status, nil
}

func decodeReply(out []byte, into any) error {
	if err := json.Unmarshal(out, into); err != nil {
		return fmt.Errorf("cannot parse the server's reply: %w; check that userdata is at least as new as the agent", err)
	}
	return nil
}

// pause waits for the next poll. It returns the last poll's error if retrying is pointless or unsafe.
func (p *poller) pause(ctx context.Context, last error) error {
	switch code := cli.CodeOf(last); {
	case errors.Is(last, remote.ErrHostKeyChanged) || errors.Is(last, remote.ErrNoSSH) || code == cli.Usage:
		return last
	case code != cli.Permission:
		p.refusedSince = time.Time{}
		return sleep(ctx, pollInterval)
	case p.refusedSince.IsZero():
		p.refusedSince = time.Now()
	case time.Since(p.refusedSince) > loginGrace:
		return last
	}
	return sleep(ctx, 10*pollInterval) // sshd penalises frequent failures
}

func sleep(ctx context.Context, d time.Duration) error {
	select {
	case <-ctx.Done():
		return context.Cause(ctx)
	case <-time.After(d):
		return nil
	}
}

// withTimeout applies --timeout, for which 0 means no limit.
func withTimeout(ctx context.Context, d time.Duration) (context.Context, context.CancelFunc) {
	if d == 0 {
		return context.WithCancel(ctx)
	}
	return context.WithTimeoutCause(ctx, d, fmt.Errorf("timed out after %s", d))
}

// until polls until the verdict is final, and logs the progress. goal describes a finished server.
func (p *poller) until(ctx context.Context, w io.Writer, goal string, judge func(follow.Status) follow.Progress) (follow.Progress, error) {
	const (
		mostPending  = 5
		agentRestart = 15 * time.Second // expected after an apply, so not worth an error message
	)
	var answered time.Time
	log := progressLog{w: w, start: time.Now(), printed: map[string]time.Time{}}
	progress := follow.Progress{State: follow.Running}
	lines := []string{"no server has responded"}
	for {
		status, err := p.status(ctx)
		p.servers.Progress = nil // the log explains later searches
		if err == nil {
			answered = time.Now()
			if progress = judge(status); progress.State != follow.Running {
				return progress, nil
			}
			lines = append([]string{fmt.Sprintf("%d of %d servers are %s", progress.Done, progress.Servers, goal)}, progress.Pending[:min(mostPending, len(progress.Pending))]...)
			log.print(lines)
		} else if ctx.Err() == nil && !errors.Is(err, remote.ErrHostKeyChanged) {
			lines = strings.Split(err.Error(), "\n")
			if time.Since(answered) > agentRestart {
				log.print(lines)
			}
		}
		if err := p.pause(ctx, err); ctx.Err() != nil {
			return progress, fmt.Errorf("%w: %s", context.Cause(ctx), strings.Join(lines, "\n  "))
		} else if err != nil {
			return progress, err
		}
	}
}

// progressLog prints each line when it is new, and again once a minute.
type progressLog struct {
	w       io.Writer
	start   time.Time
	printed map[string]time.Time
}

// elapsed matches durations, which would otherwise make a message new at every poll.
var elapsed = regexp.MustCompile(`\b(\d+[hm])*[\d.]+ ?m?s\b`)

func (l *progressLog) print(lines []string) {
	maps.DeleteFunc(l.printed, func(_ string, at time.Time) bool { return time.Since(at) > time.Minute })
	for _, line := range lines {
		if key := elapsed.ReplaceAllString(line, ""); l.printed[key].IsZero() {
			l.printed[key] = time.Now()
			fmt.Fprintf(l.w, "%7s  %s\n", time.Since(l.start).Truncate(time.Second), cluster.Visible(strings.ReplaceAll(line, "\n", "; ")))
		}
	}
}
