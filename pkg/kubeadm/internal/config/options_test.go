package config

import (
	"path/filepath"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/test/golden"
)

// withOptions is a cluster file that sets what people of kubeadm set most.
func withOptions() cluster.Cluster {
	c := seeds()
	k := &c.Spec.Kubernetes
	k.CertSANs = []string{"api.example.net", "127.0.0.1"}
	k.ImageRepository = "mirror.example.net/k8s"
	k.FeatureGates = map[string]bool{"KubeletInUserNamespace": true, "RootlessControlPlane": false}
	k.APIServer = cluster.Component{
		ExtraArgs:    []cluster.ExtraArg{{Name: "profiling", Value: "false"}},
		ExtraVolumes: []cluster.ExtraVolume{{Name: "webhook", HostPath: "/etc/webhook", MountPath: "/etc/webhook", ReadOnly: true, PathType: "Directory"}},
	}
	k.ControllerManager.ExtraArgs = []cluster.ExtraArg{{Name: "terminated-pod-gc-threshold", Value: "100"}}
	k.Scheduler.ExtraArgs = []cluster.ExtraArg{{Name: "v", Value: "4"}}
	k.Etcd.ExtraArgs = []cluster.ExtraArg{{Name: "quota-backend-bytes", Value: "8589934592"}}
	k.Audit = cluster.Audit{Log: "/var/log/audit/k8s.log", MaxAge: 7, Policy: cluster.AuditPolicy{
		OmitStages: []string{"RequestReceived"},
		Rules: []cluster.AuditRule{
			{Level: "None", Users: []string{"system:kube-proxy"}, Verbs: []string{"watch"}, Resources: []cluster.AuditResource{{Resources: []string{"endpoints", "services"}}}},
			{Level: "Metadata"},
		},
	}}
	k.OIDC = cluster.OIDC{Issuer: "https://login.example.net", ClientID: "kubernetes", GroupsClaim: "groups", GroupsPrefix: "oidc:", RequiredClaims: map[string]string{"hd": "example.net"}, CA: "-----BEGIN CERTIFICATE-----\nMIIB\n-----END CERTIFICATE-----\n"}
	return c
}

func TestOptionFiles(t *testing.T) {
	files, err := APIServerFiles(withOptions().Spec.Kubernetes)
	if err != nil || len(files) != len(APIServerFileNames) {
		t.Fatalf("%d files, %v", len(files), err)
	}
	for name, data := range files {
		golden.Compare(t, filepath.Join("testdata/options", name), string(data))
	}
	if files, err := APIServerFiles(seeds().Spec.Kubernetes); err != nil || len(files) != 0 {
		t.Errorf("without options there are %d files, %v", len(files), err)
	}
}

func TestUsernamePrefix(t *testing.T) {
	for _, c := range []struct{ claim, prefix, want string }{
		{"", "", "https://x#"}, {"email", "", ""}, {"email", "oidc:", "oidc:"}, {"name", "-", ""}, {"name", "", "https://x#"},
	} {
		got := authenticationOf(cluster.OIDC{Issuer: "https://x", UsernameClaim: c.claim, UsernamePrefix: c.prefix}).JWT[0].ClaimMappings.Username
		if got.Prefix != c.want {
			t.Errorf("claim %q, prefix %q: %q, expected %q", c.claim, c.prefix, got.Prefix, c.want)
		}
	}
}

// What people pass on to the kubelet comes beside the feature gates of all components.
func TestFeatureGatesOfTheKubelet(t *testing.T) {
	k := cluster.Kubernetes{FeatureGates: map[string]bool{"A": true, "B": true}, Kubelet: map[string]any{"featureGates": map[string]any{"B": false, "C": true}}}
	k.KubeProxy = k.Kubelet
	want := map[string]any{"A": true, "B": false, "C": true}
	for name, config := range map[string]map[string]any{"kubelet": kubelet(k), "kube-proxy": kubeProxy(k)} {
		if diff := cmp.Diff(any(want), config["featureGates"]); diff != "" {
			t.Errorf("%s (-want +got):\n%s", name, diff)
		}
	}
}
