package plan

import (
	"testing"

	"github.com/mustermetal/muster/pkg/cluster"
)

func TestUpgradeOf(t *testing.T) {
	pins := func(version string, names ...string) (out []cluster.Pin) {
		for _, n := range names {
			out = append(out, cluster.Pin{Name: n, Version: version})
		}
		return out
	}
	running := pins("v1.36.3", "kubeadm", "kubectl", "kubelet")
	for _, row := range []struct {
		name     string
		version  string
		programs []cluster.Pin
		want     int // pins; 0 is no order
	}{
		{"a note, as agents of earlier releases wrote it", "v1.36.8", nil, 0},
		{"pins of another version", "v1.36.8", running, 0},
		{"some of the programs", "v1.36.8", pins("v1.36.8", "kubeadm", "images-a", "images-b"), 0},
		{"an order", "v1.36.8", pins("v1.36.8", "kubeadm", "kubectl", "kubelet"), 3},
		{"with archives of images, beside what runs", "v1.36.8", append(pins("v1.36.8", "images-a", "kubeadm", "kubectl", "kubelet"), running...), 4},
		{"no version", "", pins("", "kubeadm", "kubectl", "kubelet"), 0},
	} {
		t.Run(row.name, func(t *testing.T) {
			c := cluster.Cluster{Programs: row.programs}
			c.Spec.Kubernetes.Version = row.version
			u, ok := UpgradeOf(c)
			if ok != (row.want > 0) || len(u.Pins) != row.want || u.Version != row.version {
				t.Errorf("%+v, %v", u, ok)
			}
			for _, p := range u.Pins {
				if p.Version != row.version {
					t.Errorf("%+v is of another version", p)
				}
			}
		})
	}
}

func TestUpgradeProblem(t *testing.T) {
	for _, row := range []struct{ from, to, want string }{
		{"v1.36.3", "v1.36.8", ""},
		{"v1.36.8", "v1.36.3", ""}, // a patch may go back
		{"v1.36.8", "v1.37.1", ""},
		{"v1.35.8", "v1.37.1", "the cluster runs Kubernetes v1.35.8, and upgrading to v1.37.1 would skip a minor version: upgrade to v1.36 first"},
		{"v1.37.1", "v1.36.8", "the cluster runs Kubernetes v1.37.1 and cannot be downgraded to an earlier minor version (v1.36.8); a restore does not downgrade servers either, so keep the current version"},
		{"", "v1.36.8", ""},
	} {
		if got := UpgradeProblem(row.from, row.to); got != row.want {
			t.Errorf("from %s to %s: %q, expected %q", row.from, row.to, got, row.want)
		}
	}
}

func TestGoneArguments(t *testing.T) {
	args := []Argument{{"etcd", "experimental-txn-mode-write-with-shared-buffer"}, {"etcd", "quota-backend-bytes"}, {"kube-apiserver", "experimental-x"}}
	if got := GoneArguments(args, "v1.36.8"); len(got) > 0 {
		t.Errorf("with etcd 3.6: %q", got)
	}
	if got := GoneArguments(args, "v1.37.1"); len(got) != 1 || got[0] != "etcd 3.7 does not accept --experimental-txn-mode-write-with-shared-buffer" {
		t.Errorf("with etcd 3.7: %q", got)
	}
}

func TestGoneIn(t *testing.T) {
	api := DeprecatedAPI{Group: "policy", Version: "v1beta1", Resource: "podsecuritypolicies", Removed: "1.37"}
	if api.GoneIn("v1.36.8") || !api.GoneIn("v1.37.0") || !api.GoneIn("v1.38.1") || (DeprecatedAPI{}).GoneIn("v1.38.1") {
		t.Errorf("%s", api)
	}
}
