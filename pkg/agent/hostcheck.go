package agent

// UpkeepCheckHost asks any node, on behalf of a control plane, what a proposed spec would do to its host.
const UpkeepCheckHost UpkeepStep = "check-host"

// HostCheck is a server's answer.
type HostCheck struct {
	// Changes is set if the server would need a trial.
	Changes bool `json:"changes,omitempty"`
	// Refused explains why the settings cannot work on the server.
	Refused string `json:"refused,omitempty"`
}
