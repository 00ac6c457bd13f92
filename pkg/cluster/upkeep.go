package cluster

// Upkeep configures automatic maintenance of a running cluster.
type Upkeep struct {
	// Window lists the maintenance windows in which Kubernetes upgrades, agent upgrades, reboots
	// and CA renewal can start. An operation in progress runs to completion. Snapshots and the
	// renewal of other certificates ignore the windows. By default, operations can start at any
	// time.
	Window []Window `yaml:"window,omitempty"`
	// Paused prevents new maintenance operations from starting, as if the maintenance window were closed.
	Paused bool `yaml:"paused,omitempty"`
	// Reboots is the policy for reboots that the operating system requires. If set to `required`,
	// muster drains and reboots the servers in a rolling fashion. If set to `never`, you reboot
	// them manually. Default: never.
	Reboots string `yaml:"reboots,omitempty" allowed:"never required"`
	// MaxUnavailable is the maximum number of workers that are upgraded or rebooted concurrently:
	// a number, or a percentage of all workers (rounded down, with a minimum of one). Control
	// planes are always processed one at a time. Default: 1.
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
