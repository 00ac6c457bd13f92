package e2e

import (
	"fmt"
	"io"
	"net/netip"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/mustermetal/muster/images"
	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/member"
	"github.com/mustermetal/muster/test/rig"
	"github.com/mustermetal/muster/test/visit"
)

// TestBadFilesAreContained applies cluster files that would break every server, while clients call
// the endpoint and a Service. It enters the servers only to inspect them, and repairs nothing there.
// Any selection of phases works, such as -run 'TestBadFilesAreContained/(containerd|routes)'.
func TestBadFilesAreContained(t *testing.T) {
	long(t, "two rollbacks and two rollouts on five servers, 15 minutes")
	o := formWithStorageNetwork(t)
	defer o.checkClients(t)
	for _, phase := range []struct {
		name string
		run  func()
	}{
		{"runtime", o.applyUndefinedRuntime},
		{"interface", o.applyMissingInterface},
		{"containerd", o.applyBrokenRunc},
		{"routes", o.applyBrokenRoutes},
		{"harmless", o.applyHarmlessSetting},
	} {
		o.runPhase(t, phase.name, phase.run)
		// A failed phase does not affect the next one if the cluster recovers.
		if !o.runPhase(t, phase.name+"-reverted", o.applyFormerFile) {
			return
		}
	}
}

// trialOperator applies changes to the founding cluster file, one at a time.
type trialOperator struct {
	remoteOperator
	former            []byte      // the founding cluster file
	canary            *rig.Server // the first worker by name, which tries each change first
	endpoint, service *visit.Visitor
}

// storageAddress is a server's address in a second subnet, whose gateway does not exist.
func storageAddress(s *rig.Server) netip.Prefix {
	return netip.MustParsePrefix(fmt.Sprintf("192.168.77.%d/24", 10+s.Index))
}

const storageGateway = "192.168.77.1"

// formWithStorageNetwork forms 3+2 on the LAN. Only applyBrokenRoutes uses the second subnet.
func formWithStorageNetwork(t *testing.T) *trialOperator {
	spec := rig.Cluster{Servers: 5, ControlPlanes: 3, PodNetwork: cluster.PodNetworkFlannel, Services: true, Spec: []string{"static:"}}
	for i := range spec.Servers {
		s := rig.LANPlace(i + 1)
		spec.Spec = append(spec.Spec, fmt.Sprintf("  - {match: {mac: %q}, addresses: [{address: %s, gateway: %s}, {address: %s, gateway: %s}]}",
			s.MAC, s.Lines()[0].Link(), s.Gateway, storageAddress(s), storageGateway))
	}
	c := beginOn(t, testImage(t), rig.LAN)
	c.addRemoteCluster(spec)
	for _, s := range c.servers {
		c.must(s.AddAddress(storageAddress(s)))
	}
	o := &trialOperator{remoteOperator: c.bootRemotely(), canary: c.named("w1")}
	var err error
	o.former, err = cluster.Marshal(o.file)
	c.must(err)

	c.must(visit.Web{}.Run(c.ctx, c.rig))
	web, err := visit.Service{Name: "web"}.Expose(c.ctx, c.rig)
	c.must(err)
	c.awaitOperate(time.Minute, "userdata apply --dry-run") // the directory gets its first spec after the nodes are Ready
	o.endpoint = c.visitAPI(c.rig.BehindRouter(), rig.LANEndpoint)
	o.service = c.visitService(c.rig.BehindRouter(), web.Address)
	return o
}

// runPhase runs a subtest, and reports what the clients saw during it.
func (o *trialOperator) runPhase(t *testing.T, name string, run func()) bool {
	defer func() { o.t = t }()
	return t.Run(name, func(t *testing.T) {
		o.t = t
		began := time.Now()
		defer func() {
			logClient(t, "endpoint", o.endpoint.Answers().After(began))
			logClient(t, "Service", o.service.Answers().After(began))
			if t.Failed() { // the next phase destroys this state
				_, _ = o.tryOperate("timeout 1m userdata status")
				o.explain(t)
			}
		}()
		run()
	})
}

func logClient(t *testing.T, name string, answers visit.Answers) {
	t.Helper()
	t.Logf("the client of the %s: longest gap %s; %s", name, answers.Outage().Round(10*time.Millisecond), answers)
}

// checkClients sets no limit for the Service, because the canary has one of its pods and may hold its address.
func (o *trialOperator) checkClients(t *testing.T) {
	const longestGap = 10 * time.Second
	// The final entry makes an outage count even if it lasts until the end.
	end := visit.Answer{Asked: time.Now()}
	answers := o.endpoint.Stop()
	logClient(t, "endpoint", answers)
	logClient(t, "Service", o.service.Stop())
	if gap := append(answers, end).Outage(); gap > longestGap {
		t.Errorf("the endpoint did not respond for %s, want at most %s", gap, longestGap)
	}
}

// edit writes the founding cluster file to the workstation, with one change.
func (o *trialOperator) edit(change func(*cluster.Spec)) {
	file, problems := cluster.Parse("cluster.yaml", o.former)
	o.must(cluster.Err(problems))
	change(&file.Spec)
	o.file = file
	o.writeFile()
}

func unchanged(*cluster.Spec) {}

// criSetting adds to the settings that the test servers already have for this plugin.
func criSetting(key string, value any) func(*cluster.Spec) {
	return func(spec *cluster.Spec) { spec.Containerd.Extra["io.containerd.cri.v1.runtime"][key] = value }
}

// applyRun is a userdata apply that follows its rollout in the background.
type applyRun struct {
	done   chan struct{}
	output strings.Builder // valid once done is closed, like code
	code   int
}

// startApply copies the command's output to the test log as it arrives.
func (o *trialOperator) startApply(change func(*cluster.Spec)) *applyRun {
	o.edit(change)
	a := &applyRun{done: make(chan struct{})}
	cmd := o.rig.Workstation().Command(o.ctx, "userdata", "apply", "--yes", "--timeout", "10m")
	out := io.MultiWriter(&a.output, o.t.Output())
	cmd.Stdout, cmd.Stderr, cmd.WaitDelay = out, out, 2*time.Second // ssh may keep the pipe open
	o.t.Logf("%s $ userdata apply --yes", time.Now().Format(time.TimeOnly))
	o.must(cmd.Start())
	go func() {
		defer close(a.done)
		_ = cmd.Wait()
		a.code = cmd.ProcessState.ExitCode()
	}()
	o.t.Cleanup(func() {
		_ = cmd.Process.Kill()
		<-a.done
	})
	return a
}

func (o *trialOperator) awaitExit(a *applyRun, want int) {
	o.t.Helper()
	<-a.done
	o.t.Logf("%s userdata apply exited with %d", time.Now().Format(time.TimeOnly), a.code)
	if a.code != want {
		o.t.Fatalf("userdata apply exited with %d, want %d:\n%s", a.code, want, &a.output)
	}
}

// during is within for a state that can occur only until the command exits.
func (o *trialOperator) during(a *applyRun, look func() error) (err error) {
	_ = o.within(5*time.Minute, func() error {
		err = look()
		select {
		case <-a.done:
			return nil
		default:
			return err
		}
	})
	return err
}

// applyFormerFile also checks that the cluster is healthy.
func (o *trialOperator) applyFormerFile() {
	o.awaitExit(o.startApply(unchanged), 0)
	o.operate("userdata wait --timeout 4m")
	testNodes(o.t, o.formation)
	testEtcd(o.t, o.formation, 3)
	o.awaitVisits(o.endpoint, 10)
	o.awaitVisits(o.service, 10)
}

func (o *trialOperator) applyUndefinedRuntime() {
	const runtime = "no-such-runtime"
	o.expectRefusal(runtime, criSetting("containerd", map[string]any{"default_runtime_name": runtime}))
}

func (o *trialOperator) applyMissingInterface() {
	const link = "bond0.20"
	o.expectRefusal(link, func(spec *cluster.Spec) { spec.Network.Link.Interface = link })
}

func (o *trialOperator) expectRefusal(name string, change func(*cluster.Spec)) {
	before := o.latestRevision()
	o.edit(change)
	output, err := o.tryOperate("userdata apply --yes --no-wait")
	if err == nil {
		o.t.Fatalf("userdata apply accepted %s:\n%s", name, output)
	}
	// The list of changes always has the name, in the form OLD -> NEW.
	if !slices.ContainsFunc(strings.Split(output, "\n"), func(line string) bool { return strings.Contains(line, name) && !strings.Contains(line, " -> ") }) {
		o.t.Errorf("the refusal does not name %s:\n%s", name, output)
	}
	if after := o.latestRevision(); after != before {
		o.t.Errorf("the refused file changed the latest revision from %s to %s", before, after)
	}
}

var noChanges = regexp.MustCompile(`No changes from the latest revision \((\d+)\)`)

// latestRevision fails unless that revision equals the founding cluster file.
func (o *trialOperator) latestRevision() string {
	o.t.Helper()
	o.edit(unchanged)
	output := o.operate("userdata apply --dry-run")
	match := noChanges.FindStringSubmatch(output)
	if match == nil {
		o.t.Fatalf("the latest revision differs from the founding cluster file:\n%s", output)
	}
	return match[1]
}

// applyBrokenRunc leaves containerd and the node Ready, so only a new pod reveals the fault.
func (o *trialOperator) applyBrokenRunc() {
	defer o.expectContained("stat -c %y /etc/containerd/config.toml; systemctl show -P MainPID containerd")()
	runc := map[string]any{"options": map[string]any{"BinaryName": "/bin/false"}}
	a := o.startApply(criSetting("containerd", map[string]any{"runtimes": map[string]any{"runc": runc}}))
	err := o.during(a, func() error {
		return o.checkCanary(func(u member.UpkeepStatus) bool {
			return u.Task == "host-configuration" && u.State == member.UpkeepRunning
		})
	})
	if err != nil {
		o.t.Errorf("the status of %s never showed the trial: %v", o.canary.Name, err)
	}
	o.expectRollback(a, "! grep /bin/false /etc/containerd/config.toml")
}

// applyBrokenRoutes makes the servers each other's BGP neighbours on the storage network. A neighbour
// outside the subnet of the session's address gets a host route through that subnet's gateway
// (plan.ToRRoutes), which here does not exist. The endpoint and SSH remain reachable.
//
// Simpler files cannot cut a server off on the LAN: the firewall always trusts private ranges, a
// neighbour in the session's subnet gets no route, and validation rejects routes to pod addresses.
func (o *trialOperator) applyBrokenRoutes() {
	const brokenRoutes = "ip -4 route show via " + storageGateway + " | grep ."
	reachPeer := "curl -sSk -m 2 https://" + netip.AddrPortFrom(o.servers[0].Addr, 6443).String() + "/livez"
	o.sh(o.canary, reachPeer)
	defer o.expectContained("journalctl --sync; journalctl -q -o cat -u muster | grep -c 'route added' || true")()
	a := o.startApply(func(spec *cluster.Spec) {
		for i, s := range o.servers {
			neighbor := cluster.StaticNeighbor{CustomerAS: rig.ServerAS, PeerAS: rig.RouterAS, CustomerIP: storageAddress(s).Addr()}
			for _, peer := range slices.Delete(slices.Clone(o.servers), i, i+1) {
				neighbor.PeerIPs = append(neighbor.PeerIPs, peer.Addr)
			}
			spec.Static[i].BGPNeighbors = []cluster.StaticNeighbor{neighbor}
		}
	})
	// An earlier trial may have left the file, so the routes identify this one.
	err := o.during(a, func() error {
		_, err := o.canary.Exec(o.ctx, "sh", "-ec", "ls /var/lib/muster/trial.json; "+brokenRoutes+"; ! "+reachPeer)
		return err
	})
	if err != nil {
		o.t.Fatalf("%s was never cut off during a trial: %v", o.canary.Name, err)
	}
	o.must(o.canary.PowerLoss(o.ctx))
	o.t.Logf("%s %s lost power while it was cut off from its peers", time.Now().Format(time.TimeOnly), o.canary.Name)
	o.must(o.canary.Boot(o.ctx))
	o.expectRollback(a, reachPeer+"; ! "+brokenRoutes)
}

// expectContained runs a script on each server, whose output changes permanently when the revision
// reaches that server. The returned function runs it again, and checks which servers were reached.
func (o *trialOperator) expectContained(fingerprint string) (check func()) {
	before := map[string]string{}
	for _, s := range o.servers {
		before[s.Name] = o.sh(s, fingerprint)
	}
	return func() {
		reached := func(servers []*rig.Server) (names []string) {
			for _, s := range servers {
				if o.sh(s, fingerprint) != before[s.Name] {
					names = append(names, s.Name)
				}
			}
			return names
		}
		controlPlanes, workers := reached(o.servers[:3]), reached(o.servers[3:])
		o.t.Logf("the change reached the control planes %v and the workers %v", controlPlanes, workers)
		if len(controlPlanes) > 1 || !slices.Equal(workers, []string{o.canary.Name}) {
			o.t.Errorf("want %s as the only worker, and at most one control plane", o.canary.Name)
		}
	}
}

// checkCanary returns an error unless the canary reports the wanted upkeep status for itself.
func (o *trialOperator) checkCanary(wanted func(member.UpkeepStatus) bool) error {
	list, err := readStatus(o.ctx, o.canary)
	if err != nil {
		return err
	}
	for _, s := range list {
		if s.Name == o.canary.Name {
			if !wanted(s.Upkeep) {
				return fmt.Errorf("its upkeep status is %+v", s.Upkeep)
			}
			return nil
		}
	}
	return fmt.Errorf("status on %s does not list that server", o.canary.Name)
}

// expectRollback checks that the canary recovers before any other file is applied. undone is a
// script that succeeds on a server without the change.
func (o *trialOperator) expectRollback(a *applyRun, undone string) {
	o.awaitExit(a, 3)
	if !slices.ContainsFunc(strings.Split(a.output.String(), "\n"), func(line string) bool {
		return strings.Contains(line, "rolled back") && strings.Contains(line, o.canary.Name)
	}) {
		o.t.Errorf("no line says that %s rolled back:\n%s", o.canary.Name, &a.output)
	}
	o.eventually(time.Minute, o.canary.Name+" to report the rollback", func() error {
		return o.checkCanary(func(u member.UpkeepStatus) bool { return u.State == member.UpkeepRolledBack })
	})
	for _, s := range o.servers {
		o.eventually(time.Minute, s.Name+" to run without the change", func() error {
			_, err := s.Exec(o.ctx, "sh", "-ec", undone)
			return err
		})
	}
	pod := fmt.Sprint("after-rollback-", time.Now().Unix())
	o.operate(fmt.Sprintf(`kubectl run %s --image %s --image-pull-policy Never --overrides '{"spec": {"nodeName": %q}}'`, pod, images.WebImage, o.canary.Name))
	o.operate("kubectl wait --for condition=Ready --timeout 3m pod/" + pod + "; kubectl delete --wait=false pod/" + pod)
}

func (o *trialOperator) applyHarmlessSetting() {
	o.awaitExit(o.startApply(criSetting("max_container_log_line_size", 32768)), 0)
	for _, s := range o.servers {
		// crictl shows the configuration of the running containerd, not the file.
		o.contains(o.sh(s, "crictl info | grep -o 'maxContainerLogLineSize[^,]*'"), "32768")
	}
}
