package e2e

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/mustermetal/muster/images"
	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/layout"
	"github.com/mustermetal/muster/test/rig"
	"github.com/mustermetal/muster/test/visit"
)

// TestRemote operates a cluster from a workstation, as a user with sudo and without a terminal.
// It enters the servers directly only to check the results. Any selection of phases works, such as
// -run 'TestRemote/(kubelet|restore)'.
func TestRemote(t *testing.T) {
	long(t, "four rollouts and a restore")
	r := formRemotely(t)
	for _, phase := range []struct {
		name string
		run  func()
	}{
		{"kubeconfig", r.checkKubeconfig},
		{"read-only", r.checkReadOnly},
		{"apiserver", r.addAPIServerFlag},
		{"kubelet", r.addKubeletSetting},
		{"containerd", r.upgradeContainerd},
		{"rollback", r.applyBrokenFlag},
		{"restore", r.restoreDownloadedSnapshot},
	} {
		if !t.Run(phase.name, func(t *testing.T) { r.t = t; phase.run() }) {
			return
		}
	}
}

type remoteOperator struct{ *operator }

func formRemotely(t *testing.T) remoteOperator {
	c := begin(t, testImage(t))
	c.addRemoteCluster(rig.Cluster{Servers: 4, ControlPlanes: 3})
	return c.bootRemotely()
}

// addRemoteCluster adds the workstation, and servers that accept its SSH key. They stay off.
func (c *formation) addRemoteCluster(spec rig.Cluster) {
	userdata := binary(c.t, "userdata")
	_, err := c.rig.AddWorkstation(c.ctx, userdata)
	c.must(err)
	key := strings.TrimSpace(c.operate("cat " + rig.PublicKey))
	spec.Spec = append(spec.Spec, "ssh: {authorizedKeys: ["+key+"]}")
	c.servers, err = c.rig.AddCluster(c.ctx, userdata, spec)
	c.must(err)
}

// bootRemotely starts userdata wait before it powers the servers on.
func (c *formation) bootRemotely() remoteOperator {
	var progress strings.Builder
	wait := c.rig.Workstation().Command(c.ctx, "userdata", "wait", "--timeout", "10m")
	wait.Stdout, wait.Stderr = &progress, &progress
	c.must(wait.Start())
	c.bootAll()
	err := wait.Wait()
	c.t.Logf("$ userdata wait\n%s", &progress)
	c.must(err)
	c.operate("userdata kubeconfig --user alice")
	if nodes := c.operate("kubectl get nodes"); strings.Count(nodes, " Ready ") != len(c.servers) {
		c.t.Fatal("userdata wait returned before all nodes were Ready")
	}
	return remoteOperator{c.operator()}
}

func (r remoteOperator) controlPlanes() []*rig.Server { return r.servers[:3] }

func (r remoteOperator) checkKubeconfig() {
	hostKeys := map[string]bool{}
	for _, s := range r.servers {
		hostKeys[strings.Fields(r.sh(s, "cat /etc/ssh/ssh_host_ed25519_key.pub"))[1]] = true
	}
	if len(hostKeys) != len(r.servers) {
		r.t.Errorf("the servers share host keys: %v", hostKeys)
	}
	r.contains(r.operate("kubectl auth whoami"), "alice", "[kubeadm:cluster-admins system:authenticated]")
	r.operate("rm -r ~/.cache/muster/credentials; cd /; seq 6 | xargs -P 6 -I N kubectl get --raw /api >/dev/null")
	id := r.operate("kubectl auth whoami | grep -o 'X509SHA256=[0-9a-f]*'")
	var log string
	for _, s := range r.controlPlanes() {
		log += r.sh(s, "journalctl --sync; journalctl -q -o cat -t muster-sign")
	}
	r.contains(log, `login="`+rig.Login+`" `+id)
	if strings.Count(log, `user="alice"`) != 2 {
		r.t.Errorf("want one certificate from userdata kubeconfig, and one for six concurrent kubectl calls:\n%s", log)
	}

	r.operate("userdata kubeconfig --static --for 24h --user ci --server " + r.servers[1].Addr.String() + " >ci.conf")
	r.operate("env -i ~/bin/kubectl --kubeconfig ci.conf create configmap from-ci")
}

func (r remoteOperator) checkReadOnly() {
	const bob = "kubectl --kubeconfig bob.conf "
	r.operate("userdata kubeconfig --read-only --user bob --kubeconfig bob.conf")
	r.awaitOperate(30*time.Second, bob+"get nodes,pods,deployments -A") // each API server caches the roles
	for _, command := range []string{"get secrets -A", "create configmap from-bob", "label node w1 a=b", "get --raw /api/v1/nodes/w1/proxy/healthz"} {
		r.operateFails(bob+command, "forbidden", `"bob"`)
	}
}

const applyRemotely = "userdata apply --yes --timeout 20m"

func (r remoteOperator) writeFile() {
	data, err := cluster.Marshal(r.file)
	r.must(errors.Join(err, os.WriteFile(filepath.Join(r.rig.Dir(), "cluster.yaml"), data, 0o644)))
}

// rollOut applies the cluster file, while a client calls the endpoint every 100 ms.
func (r remoteOperator) rollOut() {
	r.t.Helper()
	r.writeFile()
	client := r.visitAPI(r.rig.BehindRouter(), rig.ElasticIP)
	r.operate(applyRemotely)
	r.awaitVisits(client, 10)
	answers := client.Stop()
	if r.t.Log(answers); len(answers.Failed()) > 0 {
		r.t.Errorf("%d of %d requests failed during the rollout", len(answers.Failed()), len(answers))
	}
	r.contains(r.operate("userdata apply --dry-run"), "No changes")
	testEtcd(r.t, r.formation, 3)
}

func (r remoteOperator) addAPIServerFlag() {
	args := &r.file.Spec.Kubernetes.APIServer.ExtraArgs
	*args = append(*args, cluster.ExtraArg{Name: "event-ttl", Value: "2h"})
	r.rollOut()
	for _, s := range r.controlPlanes() {
		r.contains(r.sh(s, "pgrep -ax kube-apiserver"), "--event-ttl=2h")
	}
	r.operate("kubectl -n kube-system get configmap kubeadm-config -o yaml | grep event-ttl")
}

func (r remoteOperator) addKubeletSetting() {
	r.file.Spec.Kubernetes.Kubelet["maxPods"] = 123
	r.rollOut()
	for _, s := range r.servers {
		r.operate("kubectl get --raw /api/v1/nodes/" + s.Name + `/proxy/configz | grep -o '"maxPods":123'`)
	}
	r.operate("kubectl -n kube-system get configmap kubelet-config -o yaml | grep 'maxPods: 123'")
}

func (r remoteOperator) upgradeContainerd() {
	// No drain evicts a DaemonSet's pod, so its container must survive.
	r.must(visit.Web{}.Run(r.ctx, r.rig))
	worker := r.servers[3]
	const container = "crictl ps -q --name '^web$' | grep ."
	before := r.sh(worker, container)
	r.lockNextContainerd(r.rig.Dir())
	r.rollOut()
	for _, s := range r.servers {
		r.contains(r.sh(s, "crictl version"), images.NextContainerd)
	}
	r.contains(r.operate("userdata status"), "containerd "+images.NextContainerd)
	r.contains(r.sh(worker, container), before)
	r.operate("kubectl wait --for condition=Ready pods -l app=web")
}

func (r remoteOperator) applyBrokenFlag() {
	apiServers := func() (states []string) {
		for _, s := range r.controlPlanes() {
			states = append(states, r.sh(s, "pgrep -ax kube-apiserver; stat -c %y "+layout.APIServer))
		}
		return states
	}
	args := &r.file.Spec.Kubernetes.APIServer.ExtraArgs
	former, before := *args, apiServers()
	// Only the API server itself can tell that this value is wrong.
	*args = append(slices.Clone(former), cluster.ExtraArg{Name: "tls-cipher-suites", Value: "NO_SUCH_CIPHER"})
	r.writeFile()
	r.contains(r.operate(applyRemotely+" || echo exit code $?"), "rolled back", "exit code 3")
	touched := slices.DeleteFunc(apiServers(), func(state string) bool { return slices.Contains(before, state) })
	if len(touched) != 1 {
		r.t.Errorf("the flag reached %d control planes, want 1: %q", len(touched), touched)
	}
	for _, s := range r.controlPlanes() {
		r.sh(s, "! grep NO_SUCH_CIPHER "+layout.APIServer)
	}

	*args = former
	r.writeFile()
	r.operate(applyRemotely + "; userdata wait --timeout 3m")
	r.operate("kubectl -n kube-system get configmap kubeadm-config -o yaml >kubeadm.yaml; ! grep NO_SUCH_CIPHER kubeadm.yaml")
	testEtcd(r.t, r.formation, 3)
}

// restoreDownloadedSnapshot keeps cp3, which the cluster file lists last, so userdata has to find it.
func (r remoteOperator) restoreDownloadedSnapshot() {
	const file = `"it's a \$(snapshot).age"`
	r.operate("kubectl create secret generic before; userdata snapshot " + file + "; kubectl create secret generic after")
	r.lose(r.servers[:2]...)
	r.awaitOperate(2*time.Minute, "userdata status | grep 'etcd has 1 of 3 members'")
	r.operate("userdata kubeconfig --user alice") // signing does not need Kubernetes
	// Two of four servers are too few to vote for bootstrap restore. TestDemo has that vote.
	r.restoreRemotely("userdata run --upload " + file + " -- recover --confirm-dead cp1,cp2 --from " + file)
	r.awaitOperate(time.Minute, "kubectl --request-timeout=5s get secret before")
	r.operateFails("kubectl get secret after", "NotFound")
	for _, arg := range r.file.Spec.Kubernetes.APIServer.ExtraArgs {
		r.contains(r.sh(r.servers[2], "pgrep -ax kube-apiserver"), "--"+arg.Name+"="+arg.Value)
	}
}
