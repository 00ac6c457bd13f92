package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/mustermetal/muster/pkg/bootstrap"
	"github.com/mustermetal/muster/pkg/cli"
	"github.com/mustermetal/muster/pkg/diagnosis"
	"github.com/mustermetal/muster/pkg/matrix"
	"github.com/mustermetal/muster/pkg/member"
)

// sweepRequest asks the agent for one batch of a sweep.
type sweepRequest struct {
	Instances []string `json:"instances"`
	Columns   []string `json:"columns"`
}

// maxSweepRequest leaves room for the names of several thousand servers.
const maxSweepRequest = 1 << 20

// sweepResult is what doctor --cluster -o json prints.
type sweepResult struct {
	Version int               `json:"version"`
	Healthy bool              `json:"healthy"`
	Causes  []diagnosis.Cause `json:"causes,omitempty"`
	Legend  map[string]string `json:"legend"`
	Servers matrix.Matrix     `json:"servers"`
}

func doctorCluster(ctx context.Context, s cli.Streams, socket string) error {
	list, err := readStatus(ctx, socket)
	if err != nil {
		return err
	}
	m, causes, err := sweep(ctx, socket, list, s.Err)
	if err != nil {
		return err
	}
	result := sweepResult{Version: 1, Healthy: m.Healthy() && len(causes) == 0, Causes: causes, Legend: map[string]string{}, Servers: m}
	if s.JSON {
		for _, k := range m.Legend() {
			result.Legend[string(k.Symbol)] = k.Meaning
		}
		err = s.WriteJSON(result)
	} else {
		text := sentences{s.Out}
		for _, line := range m.Lines() {
			fmt.Fprintln(text, oneLine(line))
		}
		for _, c := range causes {
			writeCause(text, c)
		}
	}
	if err == nil && !result.Healthy {
		return cli.Exit(cli.Failed, errors.New(""))
	}
	return err
}

// sweep has all servers that can probe do so, in batches, and diagnoses the results.
func sweep(ctx context.Context, socket string, list serverList, progress io.Writer) (matrix.Matrix, []diagnosis.Cause, error) {
	ask := func(r sweepRequest) ([]bootstrap.Swept, error) {
		return askAnswer[sweepRequest, []bootstrap.Swept](ctx, socket, "sweep", false, r)
	}
	// An older agent drops the other servers' probes from the status, so they would look too old as well.
	if _, err := ask(sweepRequest{}); errors.Is(err, errAway) {
		return nil, nil, cli.Exit(cli.Unavailable, errors.New("the agent on this server is too old to run probes; run this command on a server whose agent has been upgraded, or run systemctl restart muster if this binary is newer than the running agent"))
	} else if err != nil {
		return nil, nil, err
	}
	servers, m := matrix.Servers(list.Servers), matrix.Of(list.Servers)
	var columns []string
	var senders []int
	for i, s := range servers {
		columns = append(columns, s.Name)
		if s.Health != nil && s.Health.Probes != nil && s.Health.Probes.State != member.ProbesOff {
			senders = append(senders, i)
		}
	}
	results := map[string]*member.Probes{}
	for batch := range slices.Chunk(senders, bootstrap.SweepBatch) {
		fmt.Fprintf(progress, "Probing from servers %d to %d of %d...\n", len(results)+1, len(results)+len(batch), len(senders))
		r := sweepRequest{Columns: columns}
		for _, i := range batch {
			r.Instances = append(r.Instances, servers[i].Inst)
		}
		swept, err := ask(r)
		if err != nil {
			return nil, nil, err
		}
		if len(swept) != len(batch) {
			return nil, nil, fmt.Errorf("the agent returned results for %d servers, expected %d; run systemctl restart muster", len(swept), len(batch))
		}
		for at, i := range batch {
			m[i], results[servers[i].Inst] = swept[at].Row, swept[at].Probes
			m[i].Name = servers[i].Name // a server that did not respond reported no name
		}
	}
	return m, diagnoseSweep(list, results), nil
}

// diagnoseSweep repeats the agent's diagnosis with the results of a sweep, which are keyed by instance.
func diagnoseSweep(list serverList, results map[string]*member.Probes) []diagnosis.Cause {
	if !list.formed() {
		return list.Causes
	}
	servers := slices.Clone(list.Servers)
	for i, s := range servers {
		if probes := results[s.Inst]; probes != nil && s.Health != nil {
			servers[i].Health = new(*s.Health)
			servers[i].Health.Probes = probes
		}
	}
	listed := !slices.ContainsFunc(list.Causes, func(c diagnosis.Cause) bool { return c.Kind == diagnosis.Directory })
	return diagnosis.Of(servers, listed)
}
