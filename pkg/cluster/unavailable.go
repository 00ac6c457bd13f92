package cluster

import (
	"strconv"
	"strings"
)

// WorkersAtOnce returns how many of a cluster's workers may be upgraded or rebooted together.
func (u Upkeep) WorkersAtOnce(workers int) int {
	n, percent, _ := u.maxUnavailable()
	if percent {
		n = workers * n / 100
	}
	return max(1, n)
}

func (u Upkeep) maxUnavailable() (n int, percent, valid bool) {
	number, percent := strings.CutSuffix(u.MaxUnavailable, "%")
	n, err := strconv.Atoi(strings.TrimSpace(number))
	if err != nil || n < 1 || n > 1000 || percent && n > 100 {
		return 1, false, false
	}
	return n, percent, true
}

func (v *validator) maxUnavailable() {
	const at = "spec.upkeep.maxUnavailable"
	u, workers := v.Spec.Upkeep, v.Spec.Servers.Expect-v.Spec.Servers.ControlPlanes
	switch n, percent, valid := u.maxUnavailable(); {
	case u.MaxUnavailable == "":
	case !valid:
		v.errorf(at, unavailableHint(u.MaxUnavailable)+"; the range is 1 to 1000 or 1% to 100%, and spec.upkeep.paused pauses upkeep", "%q is not a valid number or percentage of workers", abbreviate(u.MaxUnavailable))
	case percent && n > 50:
		v.warnf(at, "use 50% or less to leave capacity for the evicted pods", "%d%% of the workers would be drained concurrently", n)
	case !percent && workers > 0 && n > max(1, workers/2):
		v.warnf(at, "use "+strconv.Itoa(max(1, workers/2))+" or less to leave capacity for the evicted pods", "%d workers would be drained concurrently, and spec.servers expects only %d", n, workers)
	}
}

func unavailableHint(text string) string {
	n, _ := strconv.Atoi(nearNumber(text))
	if strings.Contains(text, "%") {
		return "use " + strconv.Itoa(min(max(n, 1), 100)) + "%"
	}
	return "use " + strconv.Itoa(min(max(n, 1), 1000))
}
