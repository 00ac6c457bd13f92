package main

import (
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/mustermetal/muster/pkg/bootstrap"
	"github.com/mustermetal/muster/pkg/cli"
	"github.com/mustermetal/muster/pkg/matrix"
	"github.com/mustermetal/muster/pkg/member"
)

// sweepingAgent serves n workers. change modifies a server's status in the status list or in a sweep.
func sweepingAgent(t *testing.T, n int, change func(s *member.Status, sweep bool)) string {
	status := func(name string, columns []string) member.Status {
		probes := &member.Probes{State: member.ProbesRunning}
		for _, to := range slices.DeleteFunc(slices.Clone(columns), func(to string) bool { return to == name }) {
			probes.Results = append(probes.Results, member.Probe{Path: member.PathPod, To: to})
		}
		s := member.Status{Member: member.Member{Inst: name, Name: name, Role: member.Worker, Phase: member.Ready}, Time: time.Now(), Health: &member.Health{Probes: probes}}
		change(&s, columns != nil)
		return s
	}
	mux := http.NewServeMux()
	mux.HandleFunc("/v1/histories", func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, "[]") })
	mux.HandleFunc("/v1/servers", func(w http.ResponseWriter, _ *http.Request) {
		list := serverList{Version: statusVersion}
		for i := range n {
			list.Servers = append(list.Servers, status(fmt.Sprint("w", i+1), nil))
		}
		json.NewEncoder(w).Encode(list)
	})
	if n > 0 { // otherwise it is an older agent
		mux.HandleFunc("/v1/sweep", func(w http.ResponseWriter, r *http.Request) {
			var request actRequest[sweepRequest]
			if err := json.NewDecoder(r.Body).Decode(&request); err != nil || len(request.Act.Instances) > bootstrap.SweepBatch {
				t.Errorf("%d instances, %v", len(request.Act.Instances), err)
			}
			swept := make([]bootstrap.Swept, len(request.Act.Instances))
			for i, inst := range request.Act.Instances {
				swept[i].Row, swept[i].Probes = matrix.RowOf(status(inst, request.Act.Columns), request.Act.Columns)
			}
			json.NewEncoder(w).Encode(swept)
		})
	}
	return agentAt(t, mux.ServeHTTP)
}

func TestDoctorCluster(t *testing.T) {
	healthy := func(*member.Status, bool) {}
	onePath := func(s *member.Status, sweep bool) {
		if sweep && s.Name == "w2" {
			s.Health.Probes.Results[0].Failure = member.ReplyLost
		}
	}
	for name, c := range map[string]struct {
		servers int
		change  func(*member.Status, bool)
		json    bool
		code    int
		says    string
	}{
		"healthy":  {3, healthy, false, 0, "All 6 probed paths work."},
		"batches":  {45, healthy, false, 0, "servers 41 to 45 of 45...\nNone of the 45 servers has a failure to show.\nAll 1980 probed"},
		"one path": {3, onePath, false, 1, " 2 w2    <  =  .\n"},
		"JSON":     {3, onePath, true, 1, `"failure": "reply-lost"`},
		"lost during the sweep": {3, func(s *member.Status, sweep bool) {
			if sweep && s.Name == "w3" {
				*s = member.Status{}
			}
		}, false, 1, "w3: the server did not respond"},
		"probes off": {3, func(s *member.Status, _ bool) { s.Health.Probes = &member.Probes{State: member.ProbesOff} }, false, 1, "disabled in the cluster file\nNo path was probed."},
		"control characters": {1, func(s *member.Status, _ bool) {
			s.Health.Probes = &member.Probes{State: member.ProbesNoPod, Detail: "a\nb\x1b[2J"}
		}, false, 1, "not running: a; b"},
		"older agent": {0, healthy, false, 69, "the agent on this server is too old"},
	} {
		var out strings.Builder
		err := doctorCluster(t.Context(), cli.Streams{Out: &out, Err: &out, JSON: c.json}, sweepingAgent(t, c.servers, c.change))
		if text := fmt.Sprint(out.String(), err); (err == nil) != (c.code == 0) || err != nil && int(cli.CodeOf(err)) != c.code || !strings.Contains(text, c.says) || strings.Contains(text, "\x1b") {
			t.Errorf("%s: exit code %d, expected %d and %q:\n%s", name, cli.CodeOf(err), c.code, c.says, text)
		}
	}
}

func TestReportSweeps(t *testing.T) {
	for _, c := range []struct {
		servers    int
		line, says string
	}{{3, "report", "All 6 probed paths work."}, {3, "report --quick", "recent probes"}, {0, "report", "too old to run probes"}} {
		socket := sweepingAgent(t, c.servers, func(*member.Status, bool) {})
		if code, out, talk := bootstrapRun(t, append(strings.Fields(c.line), "--socket", socket)...); code != 0 || !strings.Contains(out+talk, c.says) {
			t.Errorf("%s: exit code %d, expected %q\n%s%s", c.line, code, c.says, out, talk)
		}
	}
}
