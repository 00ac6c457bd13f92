package cluster

import (
	"fmt"
	"strings"
	"testing"
)

func TestMaxUnavailable(t *testing.T) {
	for value, want := range map[string]int{"1": 1, "7": 7, `"7"`: 7, "5%": 9, "1%": 1, "10 %": 19, "0": 0, "0%": 0, "101%": 0, "-1": 0, "2.5": 0, "many": 0, "true": 0} {
		c, problems := ParseSpec("cluster.yaml", []byte(strings.TrimRight(good, "\n")+"\n  upkeep:\n    maxUnavailable: "+value+"\n"), Beside{})
		if err := Err(problems); (err == nil) != (want > 0) || err == nil && c.Spec.Upkeep.WorkersAtOnce(199) != want {
			t.Errorf("%s: %d of 199 workers, %v; expected %d", value, c.Spec.Upkeep.WorkersAtOnce(199), err, want)
		}
	}
	for value, warns := range map[string]bool{"1": false, "50%": false, "51%": true, "500": true} {
		_, problems := ParseSpec("cluster.yaml", []byte(strings.TrimRight(good, "\n")+"\n  upkeep: {maxUnavailable: "+value+"}\n"), Beside{})
		if strings.Contains(fmt.Sprint(problems), "drained concurrently") != warns {
			t.Errorf("%s: %v", value, problems)
		}
	}
	if n := (Upkeep{MaxUnavailable: "5%"}).WorkersAtOnce(3); n != 1 {
		t.Errorf("5%% of three workers are %d", n)
	}
}
