package member

// Component is an installed part of the container runtime or the pod network.
type Component struct {
	Name    string `json:"name"`              // as in the lock file
	Version string `json:"version,omitempty"` // empty if it is missing or reports none
	SHA256  string `json:"sha256,omitempty"`  // of the pin that it was installed from, if any
}

// RuntimePlan is what a server has to do to run the pinned components.
type RuntimePlan struct {
	Target  string // the components to install, such as "runc v1.5.4"; empty if there are none
	Failure string // why they were rolled back, if they were
}
