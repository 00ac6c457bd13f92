package kubeadm

import (
	"maps"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/kubeadm/internal/config"
	"github.com/mustermetal/muster/pkg/layout"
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

// The API servers of all control planes go by the files of the first, whatever the
// user-data of a later one says.
func TestOptionsTravel(t *testing.T) {
	first, h := setUp(t)
	first.Cluster = withOptions()
	long := &first.Cluster.Spec.Kubernetes.Audit.Policy // no key of the cluster file may be too long for this
	long.Rules = append(slices.Repeat([]cluster.AuditRule{{Level: "None", Users: []string{"somebody"}}}, 3000), long.Rules...)
	if err := first.layFiles(self, &h.a); err == nil || !strings.Contains(err.Error(), "/etc/webhook not found, but spec.kubernetes.apiServer.extraVolumes requires it (pathType Directory)") {
		t.Fatalf("a volume that is missing: %v", err)
	}
	h.leave("/etc/webhook/config", "x")
	if err := first.layFiles(self, &h.a); err != nil {
		t.Fatal(err)
	}
	if left := leftBehind(first.Root); len(left) != 0 {
		t.Errorf("%q would be taken for another node's", left)
	}
	bundle, err := first.Authorities()
	if err != nil {
		t.Fatal(err)
	}
	later, _ := setUp(t)
	later.Cluster.Spec.Kubernetes.OIDC = cluster.OIDC{Issuer: "https://other", ClientID: "x"}
	if err := os.RemoveAll(later.authorityDir()); err != nil {
		t.Fatal(err)
	}
	if err := later.AdoptAuthorities(bundle, h.a.hash); err != nil {
		t.Fatal(err)
	}
	if err := later.layFiles(self, &h.a); err != nil {
		t.Fatal(err)
	}
	if err := later.Revise(); err != nil { // by an apply, which counts for all
		t.Fatal(err)
	}
	if got, err := later.optionsIn(layout.KubernetesPKI); err != nil || !strings.Contains(got[config.AuthenticationFile], "url: https://other") {
		t.Errorf("%v: after an apply it has\n%s", err, got[config.AuthenticationFile])
	}
	later.Cluster = first.Cluster
	if err := later.Revise(); err != nil {
		t.Fatal(err)
	}
	want, err := first.optionsIn(layout.KubernetesPKI)
	if err != nil {
		t.Fatal(err)
	}
	got, err := later.optionsIn(layout.KubernetesPKI)
	if err != nil || len(want) != 2 || !maps.Equal(got, want) {
		t.Errorf("%v: the later one has %v, expected those of the first", err, slices.Collect(maps.Keys(got)))
	}
}
