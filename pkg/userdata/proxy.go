package userdata

import (
	_ "embed"

	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/layout"
)

//go:embed fetch-proxy.sh
var fetchProxyScript string

// proxyFiles gives spec.proxy and spec.trust to muster-fetch, which cannot read the cluster file.
// The agent maintains the files afterwards, so they are omitted if there is no agent to download.
func proxyFiles(s cluster.Spec) []File {
	if len(s.Agent.URLs) == 0 {
		return nil
	}
	var files []File
	for _, f := range []File{{layout.ProxyEnv, 0o600, s.ProxyEnvFile()}, {layout.TrustedCAs, 0o644, s.Trust.PEM()}} {
		if f.Content != "" {
			files = append(files, f)
		}
	}
	if len(files) > 0 {
		files = append(files, File{"/etc/muster/fetch-proxy.sh", 0o644, bare(fetchProxyScript)})
	}
	return files
}
