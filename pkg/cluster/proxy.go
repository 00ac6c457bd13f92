package cluster

// Proxy configures the HTTP proxy that servers use for downloads and image pulls.
type Proxy struct {
	// HTTP is the proxy URL for http requests.
	HTTP string `yaml:"http,omitempty" example:"http://proxy.example.net:3128"`
	// HTTPS is the proxy URL for https requests.
	HTTPS string `yaml:"https,omitempty" example:"http://proxy.example.net:3128"`
	// NoProxy lists additional hosts, domains and CIDRs to connect to directly.
	NoProxy []string `yaml:"noProxy,omitempty" example:"[.corp.example.net]"`
}

// Trust configures the certificate authorities that servers trust in addition to the system's.
type Trust struct {
	// CAs are PEM-encoded CA certificates.
	CAs []string `yaml:"cas,omitempty"`
}

// Registry configures how containerd pulls images from one registry.
type Registry struct {
	// Name is the registry's host, as it appears in image names.
	Name string `yaml:"name" required:"true" example:"registry.example.net"`
}

// ProxyEnv returns the proxy's environment variables as KEY=value pairs.
func (s Spec) ProxyEnv() (env []string) {
	if s.Proxy.HTTP != "" {
		env = append(env, "http_proxy="+s.Proxy.HTTP)
	}
	if s.Proxy.HTTPS != "" {
		env = append(env, "https_proxy="+s.Proxy.HTTPS)
	}
	return env
}
