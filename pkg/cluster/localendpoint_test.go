package cluster

import (
	"slices"
	"testing"
)

func TestLocalEndpointIsAccepted(t *testing.T) {
	for edit, name := range map[string]string{
		"K.endpoint: {local: true} && /metadata.name: lab":                 "api.lab.internal", // with an Elastic IP
		"K.endpoint: {local: true} && /metadata.name: lab && N.elasticIPs": "api.lab.internal",
		"K.endpoint: {local: true, address: K8s.corp.net}":                 "k8s.corp.net",
	} {
		c := mustParse(t, edited(t, edit))
		if e := c.Spec.Kubernetes.Endpoint; !e.Local || e.Address != name+":6443" {
			t.Errorf("%s: got %+v", edit, e)
		}
		if !slices.Contains(c.Spec.ownNetworks(), name) {
			t.Errorf("%s: %s is not exempt from the proxy", edit, name)
		}
	}
}
