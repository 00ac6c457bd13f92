package cluster

// Probing reports whether the servers probe the data path.
func (n Network) Probing() bool { return n.Probes != "off" }
