package cluster

// Upkeep is what muster does for a running cluster by itself, and when.
type Upkeep struct {
	// Window is when upgrades of Kubernetes and of the agent, reboots and the renewal of the CAs
	// may begin; what has begun is finished. By default they begin at any time. Other
	// certificates and snapshots do not wait for it.
	Window []Window `yaml:"window,omitempty"`
	// Paused closes the window: nothing new begins.
	Paused bool `yaml:"paused,omitempty"`
	// Reboots says what happens when the operating system needs a reboot: required has
	// servers reboot, in turns and drained; with never, the default, you do it.
	Reboots string `yaml:"reboots,omitempty" allowed:"never required"`
	// MaxUnavailable is how many workers are upgraded or rebooted at once: a number, or a
	// percentage of all workers, rounded down to at least one. Control planes always go one
	// at a time. Default: 1.
	MaxUnavailable string    `yaml:"maxUnavailable,omitempty" text:"any" example:"5%"`
	Drain          Drain     `yaml:"drain,omitempty"`
	Snapshots      Snapshots `yaml:"snapshots,omitempty"`
}

// Values of Upkeep.Reboots.
const (
	RebootsNever    = "never"
	RebootsRequired = "required"
)

func (v *validator) upkeep() {
	v.snapshots()
	v.maxUnavailable()
	v.drain(v.Spec.Upkeep.Drain)
	v.windows()
}
