package timeline

import (
	"encoding/xml"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/mustermetal/muster/pkg/member"
	"github.com/mustermetal/muster/test/golden"
)

var start = time.Date(2027, 1, 3, 2, 0, 0, 0, time.UTC)

// history reads "0s identity 1s roll-call".
func history(name, marks string) member.History {
	h := member.History{Name: name, Role: map[byte]member.Role{'c': member.ControlPlane}[name[0]]}
	for pair := range slices.Chunk(strings.Fields(marks), 2) {
		after, _ := time.ParseDuration(pair[0])
		h.Marks = append(h.Marks, member.Mark{At: start.Add(after), Doing: pair[1]})
	}
	return h
}

func TestEpisodes(t *testing.T) {
	all := Episodes([]member.History{
		history("cp1", "0s identity 1s roll-call 4s preparing 8s initialising 30s ready 1h upgrade 1h2m ready"),
		history("cp2", "3s identity 4s enrolling 9s waiting 31s joining 50s ready 1h turn 1h2m1s upgrade 1h4m ready"),
		history("cp3", "3s identity 4s enrolling 9s waiting 45s joining 58s ready"),
		history("w10", "0s identity 1s waiting 31s joining 35s ready 2h waiting"),
		history("w9", "0s identity 1s waiting 31s joining 36s ready 1h turn 1h4m2s upgrade 1h5m ready"),
	}, start.Add(2*time.Hour+time.Minute))
	text := ""
	for _, e := range all {
		text += e.Text() + "\n"
	}
	golden.Compare(t, "testdata/episodes.golden", text)
	if svg := all[0].SVG(); !strings.Contains(svg, "<title>cp1: initialising, 22s, from 02:00:08 UTC</title>") {
		t.Error(svg)
	}
}

func TestTasksNameTheirEpisodes(t *testing.T) {
	for _, task := range []member.Task{member.TaskReboot, member.TaskConfigure, member.TaskRuntime, member.TaskHost} {
		running := member.Status{Upkeep: member.UpkeepStatus{Task: task, State: member.UpkeepRunning}}
		all := Episodes([]member.History{history("cp1", "0s "+running.Doing()+" 1m ready")}, start.Add(time.Hour))
		if len(all) != 1 || all[0].Kind != string(task) {
			t.Errorf("a planned %s is listed as %+v", task, all)
		}
	}
}

func TestNamesAreText(t *testing.T) {
	svg := Episodes([]member.History{history("<script>&", "0s </title><b> 0s identity 1s <x>")}, start.Add(time.Minute))[0].SVG()
	if err := xml.Unmarshal([]byte(svg), new(struct{})); err != nil || strings.Contains(svg, "<script") || strings.Contains(svg, "<x>") {
		t.Errorf("%v:\n%s", err, svg)
	}
}
