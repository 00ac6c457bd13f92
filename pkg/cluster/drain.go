package cluster

import (
	"cmp"
	"time"
)

// Drain configures how pods are evicted before a server is upgraded, rebooted or removed.
// Evictions always respect PodDisruptionBudgets.
type Drain struct {
	// Timeout is the maximum duration of a drain, from 1m to 168h. `bootstrap leave` uses its
	// --drain-timeout flag instead. Default: 30m.
	Timeout time.Duration `yaml:"timeout,omitempty"`
	// OnTimeout is the action to take when the timeout expires. `retry` uncordons the node and
	// tries again later. `wait` keeps the node cordoned and continues draining. `proceed` upgrades,
	// reboots or removes the server with the remaining pods on it, unless one of them is protected
	// from eviction. Default: retry.
	OnTimeout string `yaml:"onTimeout,omitempty" allowed:"retry wait proceed"`
	// RetryAfter is the delay between a timeout and the next attempt, from 1m to 168h. Default:
	// 1h.
	RetryAfter time.Duration `yaml:"retryAfter,omitempty"`
	// EmptyDir is the policy for pods with an emptyDir volume. `evict` evicts them and deletes the
	// volume's data. `protect` blocks the drain until they are gone. Default: evict.
	EmptyDir string `yaml:"emptyDir,omitempty" allowed:"evict protect"`
	// Unmanaged is the policy for pods without a controller. `evict` deletes them permanently.
	// `protect` blocks the drain until they are gone. Default: evict.
	Unmanaged string `yaml:"unmanaged,omitempty" allowed:"evict protect"`
}

// Values of Drain.OnTimeout.
const (
	DrainRetry   = "retry"
	DrainWait    = "wait"
	DrainProceed = "proceed"
)

// Values of Drain.EmptyDir and Drain.Unmanaged.
const (
	DrainEvict   = "evict"
	DrainProtect = "protect"
)

// WithDefaults fills in the values that the file omits. They are never written out, because
// earlier agents do not know the keys.
func (d Drain) WithDefaults() Drain {
	d.Timeout, d.RetryAfter = cmp.Or(d.Timeout, 30*time.Minute), cmp.Or(d.RetryAfter, time.Hour)
	d.OnTimeout = cmp.Or(d.OnTimeout, DrainRetry)
	d.EmptyDir, d.Unmanaged = cmp.Or(d.EmptyDir, DrainEvict), cmp.Or(d.Unmanaged, DrainEvict)
	return d
}

// Protects reports whether the settings protect any kind of pod from eviction.
func (d Drain) Protects() bool { return d.EmptyDir == DrainProtect || d.Unmanaged == DrainProtect }

func (v *validator) drain(d Drain) {
	inRange := func(key string, value time.Duration, standard string) {
		at := "spec.upkeep.drain." + key
		if _, given := v.values[at]; given && v.fine(at) && (value < time.Minute || value > 168*time.Hour) {
			v.errorf(at, "must be between 1m and 168h; the default is "+standard, "%s is out of range", value)
		}
	}
	inRange("timeout", d.Timeout, "30m")
	inRange("retryAfter", d.RetryAfter, "1h")
}
