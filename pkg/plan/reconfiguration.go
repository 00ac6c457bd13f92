package plan

// Reconfiguration is the state of the latest reconfiguration of a server.
type Reconfiguration struct {
	Revision int                  `json:"revision"` // the spec revision that requested it
	Stage    ReconfigurationStage `json:"stage"`
	// Component is being restarted, or has failed.
	Component string `json:"component,omitempty"`
	// Why is the reason for the rollback.
	Why string `json:"why,omitempty"`
}

// ReconfigurationStage is how far a reconfiguration has progressed.
type ReconfigurationStage string

// Stages of a reconfiguration.
const (
	// ReconfigureUpgrading means that a Kubernetes upgrade is using the configuration. Whatever the
	// upgrade does not change is reconfigured afterwards.
	ReconfigureUpgrading   ReconfigurationStage = "upgrading"
	ReconfigureApplying    ReconfigurationStage = "applying"
	ReconfigureDone        ReconfigurationStage = "done"
	ReconfigureRollingBack ReconfigurationStage = "rolling-back"
	ReconfigureRolledBack  ReconfigurationStage = "rolled-back"
)

// Active reports whether the reconfiguration has begun and must run to its end.
func (r Reconfiguration) Active() bool {
	return r.Stage == ReconfigureApplying || r.Stage == ReconfigureRollingBack
}

// Disruption is what a reconfiguration would do to a server. The zero value means that nothing changes.
type Disruption struct {
	Changes   bool
	Etcd      bool // restarts
	APIServer bool // is unavailable for a while
	Drain     bool // the kubelet could reject running pods
}
