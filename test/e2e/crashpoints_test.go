package e2e

import (
	"github.com/mustermetal/muster/pkg/bootstrap"
	"github.com/mustermetal/muster/pkg/durable"
	"github.com/mustermetal/muster/pkg/kubeadm"
	"github.com/mustermetal/muster/pkg/layout"
)

// Texts are of kubeadm 1.36.3 (cmd/kubeadm/app, phases in the order of init.go and
// join.go) and of the agent's journal.

// initPoints are those of the first control plane.
var initPoints = []point{
	{"first election state written", appears(layout.Elect + "/state.b")},
	{"CAs pre-generated", appears(layout.PKI + "/kubernetes/ca.key")},
	{"GO decided", says(layout.UnitAgent, "msg=decree phase=go")},
	{"directory partly created", appears(layout.Directory + "/e0-g0.new")},
	{"directory created", appears(layout.Directory + "/e0-g0/formed.json")},
	{"role assigned", journaled(bootstrap.StepControlPlane, durable.Done)},
	{"kubeadm init started", journaled(kubeadm.StepInit, durable.Started)},
	{"init: first certificate", says(layout.UnitKubeadmInit, `Generating "apiserver" certificate`)},
	{"init: kubeconfigs", says(layout.UnitKubeadmInit, `[kubeconfig] Writing "super-admin.conf"`)},
	{"init: etcd manifest", says(layout.UnitKubeadmInit, "[etcd] Creating static Pod manifest")},
	{"init: last manifest", says(layout.UnitKubeadmInit, `[control-plane] Creating static Pod manifest for "kube-scheduler"`)},
	{"init: kubelet started", says(layout.UnitKubeadmInit, "[kubelet-start] Starting the kubelet")},
	{"init: etcd log started", appears(layout.EtcdData + "/member/wal")},
	{"init: upload-config", says(layout.UnitKubeadmInit, "[upload-config] Storing")},
	{"init: mark-control-plane", says(layout.UnitKubeadmInit, "[mark-control-plane] Marking")},
	{"init: bootstrap-token", says(layout.UnitKubeadmInit, "[bootstrap-token] Creating")},
	{"init: kubelet-finalize", says(layout.UnitKubeadmInit, "[kubelet-finalize] Updating")},
	{"init: add-ons", says(layout.UnitKubeadmInit, "[addons] Applied essential addon: CoreDNS")},
	{"init: kubeadm finished", says(layout.UnitKubeadmInit, "initialized successfully")},
	{"init recorded in the journal, not sealed", journaled(kubeadm.StepInit, durable.Done)},
	{"sealed", says(layout.UnitAgent, "msg=decree phase=sealed")},
}

// joinPoints are those of the second control plane: with one other, etcd has no
// quorum from its promotion on until it is back.
var joinPoints = []point{
	{"enrolled", appears(layout.PKI + "/agent.crt")},
	{"role assigned", journaled(bootstrap.StepControlPlane, durable.Done)},
	{"CAs received", appears(layout.PKI + "/kubernetes/ca.key")},
	{"directory partly joined", appears(layout.Directory + "/e0-g0/info.yaml")},
	{"kubeadm join started", journaled(kubeadm.StepJoin, durable.Started)},
	{"join: preflight done", says(layout.UnitKubeadmJoin, "[certs] Using certificateDir")},
	{"join: last manifest before etcd", says(layout.UnitKubeadmJoin, `[control-plane] Creating static Pod manifest for "kube-scheduler"`)},
	{"join: kubelet started", says(layout.UnitKubeadmJoin, "[kubelet-start] Starting the kubelet")},
	{"join: learner added", says(layout.UnitKubeadmJoin, "[etcd] Announced new etcd member")},
	{"join: learner has data", appears(layout.EtcdData + "/member/wal")},
	{"join: promoted", says(layout.UnitKubeadmJoin, "[etcd] Waiting for the new etcd member")},
	{"join: waiting for the kubelet certificate", says(layout.UnitKubeadmJoin, "[kubelet-start] Waiting for the kubelet to perform the TLS Bootstrap")},
	{"join: kubelet certificate issued", appears(layout.KubeletData + "/pki/kubelet-client-current.pem")},
	{"join: token removed", goes(layout.Kubernetes + "/bootstrap-kubelet.conf")},
	{"join: mark-control-plane", says(layout.UnitKubeadmJoin, "[mark-control-plane] Marking")},
	{"join: kubeadm finished", says(layout.UnitKubeadmJoin, "This node has joined the cluster")},
	{"join recorded in the journal", journaled(kubeadm.StepJoin, durable.Done)},
}

// workerPoints are those of a worker.
var workerPoints = []point{
	{"role assigned", journaled(bootstrap.StepWorker, durable.Done)},
	{"kubeadm join started", journaled(kubeadm.StepJoin, durable.Started)},
	{"join: CA file written", appears(layout.KubernetesPKI + "/ca.crt")},
	{"join: kubelet started", says(layout.UnitKubeadmJoin, "[kubelet-start] Starting the kubelet")},
	{"join: kubelet.conf, no certificate", appears(layout.KubeletConf)},
	{"join: kubelet certificate issued", appears(layout.KubeletData + "/pki/kubelet-client-current.pem")},
	{"join: token removed", goes(layout.Kubernetes + "/bootstrap-kubelet.conf")},
	{"join recorded in the journal, not ready", journaled(kubeadm.StepJoin, durable.Done)},
}

// handful is one formation with power losses, a pair on each control plane.
var handful = round{
	first:  pick(initPoints, "init: first certificate", "init recorded in the journal, not sealed"),
	second: pick(joinPoints, "join: token removed"),
	worker: pick(workerPoints, "join: CA file written"),
}

// pick takes points by their names.
func pick(from []point, names ...string) []point {
	var out []point
	for _, name := range names {
		for _, p := range from {
			if p.name == name {
				out = append(out, p)
			}
		}
	}
	if len(out) != len(names) {
		panic("test/e2e: a point of the handful has another name now")
	}
	return out
}
