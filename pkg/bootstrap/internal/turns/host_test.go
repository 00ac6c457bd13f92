package turns

import (
	"slices"
	"testing"

	"github.com/mustermetal/muster/pkg/member"
)

// Two servers can claim at the same moment. If neither yields, both wait indefinitely.
func TestOneOfTwoClaimsYields(t *testing.T) {
	claim := func(name string, task member.Task) Server {
		return Server{Inst: name, Name: name, ControlPlane: name[0] == 'c', Ready: true, Spec: member.SpecStatus{Newest: 1, Tries: true},
			Upkeep: member.UpkeepStatus{Task: task, State: member.UpkeepNext, Kubelet: "v1.37.0", Coordinated: true}}
	}
	tasks := []member.Task{member.TaskHost, member.TaskRuntime, member.TaskReboot}
	for _, names := range [][2]string{{"cp1", "cp2"}, {"cp1", "w1"}, {"w1", "w2"}} {
		for i := range len(tasks) * len(tasks) {
			servers := []Server{claim(names[0], tasks[i/len(tasks)]), claim(names[1], tasks[i%len(tasks)])}
			var yields []string
			for _, s := range servers {
				if Decide(Request{Self: s, Task: s.Upkeep.Task, Revision: 1, Claimed: true}, servers).Yield {
					yields = append(yields, s.Name)
				}
			}
			// Agents of earlier releases expect the later server to yield.
			if !slices.Equal(yields, names[1:]) {
				t.Errorf("%s claims %s, and %s claims %s: %v yield", names[0], servers[0].Upkeep.Task, names[1], servers[1].Upkeep.Task, yields)
			}
		}
	}
}
