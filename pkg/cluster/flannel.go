package cluster

// Flannel configures the flannel pod network.
type Flannel struct {
	// MTU is the MTU of the network between the servers.
	MTU int `yaml:"mtu,omitempty" example:"1450"`
	// Port is the UDP port for VXLAN. Default: 8472.
	Port uint16 `yaml:"port,omitempty" example:"4790"`
}
