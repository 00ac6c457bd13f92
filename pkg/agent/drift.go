package agent

// UpkeepDrift asks any node, on behalf of a control plane, how its configuration differs from the spec.
const UpkeepDrift UpkeepStep = "drift"

// DriftRequest holds spec.kubernetes of the current and the proposed revision, as YAML.
type DriftRequest struct {
	Current  string `json:"current"`
	Proposed string `json:"proposed"`
}

// DriftReply describes what a reconfiguration would overwrite on a server.
type DriftReply struct {
	Drift []Drift `json:"drift,omitempty"`
	// Refused explains why the server cannot take the proposed configuration.
	Refused string `json:"refused,omitempty"`
}

// Drift is a manual change to a file or a ConfigMap.
type Drift struct {
	Object  string   `json:"object"`            // a path, or "ConfigMap kube-system/NAME"
	Servers []string `json:"servers,omitempty"` // that have this change in the file
	// Diff has a line that starts with "- " for each value found, and with "+ " for its replacement.
	Diff []string `json:"diff"`
}
