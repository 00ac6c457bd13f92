package bootstrap

import (
	"fmt"
	"slices"
	"strings"
	"testing"
)

func TestSweepAsksOnlyTheGivenServers(t *testing.T) {
	inUpkeep(t, func(t *testing.T, w *keptCluster) {
		w.powerOff("w2")
		swept, err := w.server("cp1").Sweep(t.Context(), []string{w.named("w2").inst, w.named("cp1").inst, "unknown", w.named("w1").inst}, []string{"cp1", "w1"})
		var got []string
		for _, s := range swept {
			got = append(got, fmt.Sprint(s.Row.Name, ":", strings.Count(s.Row.Pods, "?")))
		}
		if want := []string{":2", "cp1:0", ":2", "w1:0"}; err != nil || !slices.Equal(got, want) {
			t.Errorf("got %v, %v; expected %v", got, err, want)
		}
		if _, err := w.server("cp1").Sweep(t.Context(), make([]string, SweepBatch+1), nil); err == nil {
			t.Error("an oversized batch was accepted")
		}
	})
}
