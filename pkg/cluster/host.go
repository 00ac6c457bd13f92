package cluster

// HostPolicy lists the changes that the agent may make to a server's operating system. If a
// required change is not allowed, the agent reports the command to run instead.
type HostPolicy struct {
	// InstallPackages allows the agent to install missing kernel modules and tools with the
	// distribution's package manager.
	InstallPackages bool `yaml:"installPackages,omitempty"`
	// OpenPorts allows the agent to open the cluster's ports in an active ufw or firewalld.
	OpenPorts bool `yaml:"openPorts,omitempty"`
}
