package bootstrap

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing/synctest"
	"time"

	"github.com/mustermetal/muster/pkg/bootstrap/internal/apply"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/rollout"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/session"
	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/member"
	"github.com/mustermetal/muster/pkg/plan"
)

// operation is something that an operator or the environment does. It must cope with any state, because
// schedules are random.
type operation struct {
	name   string
	weight int
	do     func(*life)
}

var operations = []operation{
	{"apply good changes", 8, func(l *life) { l.change(1+l.rand.IntN(3), 0) }},
	{"apply a mistake", 6, func(l *life) { l.change(l.rand.IntN(2), 1) }},
	{"revert", 4, (*life).revert},
	{"pause or resume", 1, func(l *life) {
		l.edit(func(c *cluster.Cluster) { c.Spec.Upkeep.Paused = !c.Spec.Upkeep.Paused })
	}},
	{"set a maintenance window", 1, (*life).setWindow},
	{"save a snapshot and change the file", 3, func(l *life) { l.saveSnapshot(); l.change(2, 0) }},
	{"restore", 3, func(l *life) { l.restore(false) }},
	{"recover on a new server", 2, func(l *life) { l.restore(true) }},
	{"replace a server", 2, (*life).replaceServer},
	{"add a worker", 1, (*life).addWorker},
	{"remove a worker", 1, (*life).removeWorker},
	{"rotate", 2, (*life).rotate},
	{"power loss", 3, fault(func(l *life, s *testServer) func() {
		l.powerOff(s.name)
		return func() {
			l.boot(s.name)
			synctest.Wait() // the next step may power it off again
		}
	})},
	{"partition", 2, fault(func(l *life, s *testServer) func() { return l.raise(&s.partitioned) })},
	{"full disk", 1, fault(func(l *life, s *testServer) func() { return l.raise(&s.diskFull) })},
	{"failed downloads", 1, fault(func(l *life, s *testServer) func() {
		set := func(failing bool) { l.on(s.name, func(u *upkept) { u.noMirror, u.runc.noMirror = failing, failing }) }
		set(true)
		return func() { set(false) }
	})},
	{"directory outage", 2, fault(func(l *life, _ *testServer) func() { return l.stopDirectory() })},
}

// fault returns an operation that affects one server for a while. It leaves etcd its quorum, so that any
// outage is muster's doing.
func fault(begin func(*life, *testServer) (end func())) func(*life) {
	return func(l *life) {
		name := pick(l.rand, l.members()...)
		lasts := pick(l.rand, 5*time.Second, 40*time.Second, 3*time.Minute, 12*time.Minute)
		if !slices.ContainsFunc(l.faults, func(f activeFault) bool { return f.server == name || f.server[0] == 'c' && name[0] == 'c' }) {
			l.log("  on %s for %s", name, lasts)
			l.faults = append(l.faults, activeFault{name, time.Now().Add(lasts), begin(l, l.named(name))})
		}
	}
}

func (l *life) raise(fault *atomic.Bool) (end func()) {
	set := func(on bool) { fault.Store(on); l.gossip() }
	set(true)
	return func() { set(false) }
}

func (l *life) stopDirectory() (end func()) {
	l.on("cp1", func(*upkept) { l.book.lost = true })
	return func() { l.on("cp1", func(*upkept) { l.book.lost = false }) }
}

const (
	goodRunc, badRunc = "v1.5.4", "v1.5.9"
	badPatch          = ".99" // of Kubernetes, which passes its own trial and breaks the pod network
	criPlugin         = "io.containerd.cri.v1.runtime"
)

// cuttingRange in the firewall's settings stands for any change that cuts a server off.
var cuttingRange = netip.MustParsePrefix("198.51.100.0/24")

type fileEdit struct {
	name  string
	apply func(c *cluster.Cluster, n int)
}

// The edits replace maps and slices instead of changing them, because earlier files share them.
var goodEdits = []fileEdit{
	{"API server flag", func(c *cluster.Cluster, n int) {
		c.Spec.Kubernetes.APIServer.ExtraArgs = []cluster.ExtraArg{{Name: "v", Value: fmt.Sprint(n % 9)}}
	}},
	{"kubelet setting", func(c *cluster.Cluster, n int) { c.Spec.Kubernetes.Kubelet = map[string]any{"maxPods": 120 + n} }},
	{"patch release", func(c *cluster.Cluster, n int) { setVersion(c, fmt.Sprintf("%s.%d", minorOf(c), 10+n%3)) }},
	{"minor release", func(c *cluster.Cluster, _ int) { setVersion(c, "v1.37.1") }},
	{"minor release and runc", func(c *cluster.Cluster, _ int) { setVersion(c, "v1.37.1"); setRunc(c, goodRunc) }},
	{"runc", func(c *cluster.Cluster, _ int) { setRunc(c, goodRunc) }},
	{"containerd setting", func(c *cluster.Cluster, n int) {
		c.Spec.Containerd.Extra = map[string]map[string]any{criPlugin: {"max_container_log_line_size": 1000 + n}}
	}},
	{"firewall range", func(c *cluster.Cluster, n int) {
		c.Spec.Network.Firewall.Trusted = []netip.Prefix{netip.PrefixFrom(netip.AddrFrom4([4]byte{100, 64, byte(n), 0}), 24)}
	}},
	{"parallel workers", func(c *cluster.Cluster, n int) { c.Spec.Upkeep.MaxUnavailable = fmt.Sprint(1 + n%2) }},
}

// mistake is an edit that validation accepts, and that breaks every server on which it takes effect.
type mistake struct {
	name  string
	make  func(*cluster.Cluster)
	undo  func(*cluster.Cluster)
	isIn  func(cluster.Cluster) bool
	tried func(upkept) bool // nil if it takes effect when an agent starts with it
}

var (
	undefinedRuntime = mistake{
		name: "undefined containerd runtime",
		make: func(c *cluster.Cluster) {
			c.Spec.Containerd.Extra = map[string]map[string]any{criPlugin: {"containerd": map[string]any{"default_runtime_name": "missing"}}}
		},
		undo: func(c *cluster.Cluster) { c.Spec.Containerd.Extra = nil },
		isIn: func(c cluster.Cluster) bool { return c.Spec.Containerd.Extra[criPlugin]["containerd"] != nil },
	}
	cuttingFirewall = mistake{
		name: "firewall that cuts servers off",
		make: func(c *cluster.Cluster) { c.Spec.Network.Firewall.Trusted = []netip.Prefix{cuttingRange} },
		undo: func(c *cluster.Cluster) { c.Spec.Network.Firewall.Trusted = nil },
		isIn: func(c cluster.Cluster) bool { return slices.Contains(c.Spec.Network.Firewall.Trusted, cuttingRange) },
	}
	wrongInterface = mistake{
		name: "missing link interface",
		make: func(c *cluster.Cluster) {
			if c.Spec.Network.UsesLink() {
				c.Spec.Network.Link.Interface = missingInterface
			}
		},
		undo: func(c *cluster.Cluster) { c.Spec.Network.Link.Interface = "" },
		isIn: func(c cluster.Cluster) bool { return c.Spec.Network.Link.Interface == missingInterface },
	}
	wrongRuncPath = mistake{
		name: "runc path that starts no pods",
		make: func(c *cluster.Cluster) {
			c.Spec.Containerd.Extra = map[string]map[string]any{criPlugin: {"BinaryName": "/bin/false"}}
		},
		undo: undefinedRuntime.undo,
		isIn: func(c cluster.Cluster) bool { return c.Spec.Containerd.Extra[criPlugin]["BinaryName"] != nil },
	}
	deadProxy = mistake{
		name: "proxy that does not respond",
		make: func(c *cluster.Cluster) { c.Spec.Proxy.HTTPS = "http://proxy.example:3128" },
		undo: func(c *cluster.Cluster) { c.Spec.Proxy = cluster.Proxy{} },
		isIn: func(c cluster.Cluster) bool { return c.Spec.Proxy.HTTPS != "" },
	}
	allMistakes = []mistake{undefinedRuntime, cuttingFirewall, wrongInterface, wrongRuncPath, deadProxy, {
		name: "broken API server flag",
		make: func(c *cluster.Cluster) {
			c.Spec.Kubernetes.APIServer.ExtraArgs = []cluster.ExtraArg{{Name: "broken", Value: "1"}}
		},
		undo:  func(c *cluster.Cluster) { c.Spec.Kubernetes.APIServer.ExtraArgs = nil },
		isIn:  func(c cluster.Cluster) bool { return hasBrokenFlag(c.Spec.Kubernetes) },
		tried: func(u upkept) bool { return u.configuration.Active() && hasBrokenFlag(u.configuring) },
	}, {
		name: "patch release that breaks the pod network",
		make: func(c *cluster.Cluster) { setVersion(c, minorOf(c)+badPatch) },
		undo: func(c *cluster.Cluster) { setVersion(c, minorOf(c)+".8") },
		isIn: func(c cluster.Cluster) bool { return strings.HasSuffix(c.Spec.Kubernetes.Version, badPatch) },
		tried: func(u upkept) bool {
			return u.last.Stage == plan.UpgradeKubeadm && strings.HasSuffix(u.last.To, badPatch)
		},
	}, {
		name:  "broken runc",
		make:  func(c *cluster.Cluster) { setRunc(c, badRunc) },
		undo:  func(c *cluster.Cluster) { setRunc(c, goodRunc) },
		isIn:  func(c cluster.Cluster) bool { return len(c.Runtime) > 0 && c.Runtime[0].Version == badRunc },
		tried: func(u upkept) bool { return u.turn.Begun && u.turn.Goal == badRunc },
	}}
)

func hasBrokenFlag(k cluster.Kubernetes) bool {
	return len(k.APIServer.ExtraArgs) > 0 && k.APIServer.ExtraArgs[0].Name == "broken"
}

func minorOf(c *cluster.Cluster) string { return c.Spec.Kubernetes.Version[:len("v1.36")] }

func setVersion(c *cluster.Cluster, version string) {
	c.Spec.Kubernetes.Version, c.Programs = version, pinsOf(version)
}

func setRunc(c *cluster.Cluster, version string) {
	c.Runtime = []cluster.Pin{{Name: "runc", Version: version, URLs: []string{"http://mirror.example/runc"}, AMD64: cluster.Digest{SHA256: strings.Repeat("a", 64), Size: 1}}}
}

func (l *life) change(good, bad int) {
	l.edit(func(c *cluster.Cluster) {
		for range good {
			e := pick(l.rand, goodEdits...)
			l.log("  %s", e.name)
			e.apply(c, l.rand.IntN(100))
		}
		for range bad {
			m := pick(l.rand, allMistakes...)
			l.log("  %s", m.name)
			m.make(c)
		}
	})
}

func (l *life) setWindow() {
	opens := time.Now().UTC().Add(3 * time.Minute)
	l.edit(func(c *cluster.Cluster) {
		c.Spec.Upkeep.Window = []cluster.Window{{From: opens.Format("15:04"), To: opens.Add(5 * time.Minute).Format("15:04")}}
	})
}

func (l *life) revert() {
	if n := len(l.earlier); n > 0 {
		l.edit(func(c *cluster.Cluster) { *c = l.earlier[n-1] })
	}
}

// edit applies a changed file. The operator keeps the current file if the cluster does not accept it.
func (l *life) edit(change func(*cluster.Cluster)) (accepted bool) {
	file := l.file
	change(&file)
	if setVersion(&file, file.Spec.Kubernetes.Version); len(file.Runtime) == 0 { // a file without pins keeps the cluster's
		file.Runtime = l.file.Runtime
	}
	spec, err := rollout.SpecOf(0, file)
	if err != nil {
		l.t.Fatal(err)
	}
	r, err := l.controlPlane().Apply(l.t.Context(), true, spec.Text, nil)
	if _, advice, found := strings.Cut(fmt.Sprint(err), "apply with --revision "); found {
		var expected uint64
		_, _ = fmt.Sscanf(advice, "%d", &expected)
		r, err = l.controlPlane().Apply(l.t.Context(), true, spec.Text, &expected)
	}
	l.log("  revision %d to %d, Kubernetes %s; refused: %q; error: %v", r.Was, r.Is, file.Spec.Kubernetes.Version, r.Refused, err)
	if errors.Is(err, apply.ErrInvalid) {
		l.t.Fatal(err)
	}
	if err != nil || r.Refused != "" {
		return false
	}
	file.ConfigurationRevision = 0
	if r.Is != r.Was {
		l.revisionSaved(r.Is, file)
	}
	l.earlier, l.file, l.revision, l.applied = append(l.earlier, l.file), file, r.Is, time.Now()
	return true
}

// controlPlane returns the agent that userdata would choose.
func (l *life) controlPlane() *Server {
	for _, name := range []string{"cp1", "cp2", "cp3"} {
		if s := l.named(name); s.stop != nil && !s.isolated() && s.agent().session.Directory.Available.Load() {
			return l.server(name)
		}
	}
	return l.server("cp1")
}

// applyGoodFile removes all mistakes and resumes upkeep. retry stands for --reconfigure.
func (l *life) applyGoodFile(retry bool) {
	l.log("apply a good file")
	for attempt := range 20 {
		if l.edit(func(c *cluster.Cluster) {
			for _, m := range allMistakes {
				if m.isIn(*c) {
					m.undo(c)
				}
			}
			if c.Spec.Upkeep.Paused, c.Spec.Upkeep.Window = false, nil; retry {
				c.ConfigurationRevision = 1
			}
			if newest := l.newestMinor(); newest > minorOf(c) && (retry || attempt > 0) { // as status and the refusal advise
				setVersion(c, newest+".8")
			}
		}) {
			return
		}
		l.live(time.Minute)
	}
	l.t.Fatalf("the cluster does not accept a good file; status:\n%s", l.complaints())
}

func (l *life) newestMinor() (newest string) {
	for _, name := range l.members() {
		u := fakeUpkeep{l.named(name)}.get()
		newest = max(newest, u.version[:len("v1.36")], cmp.Or(u.last.To, "v1.00")[:len("v1.36")])
	}
	return newest
}

// install gives a server the founding user-data's programs, which fail as the real ones do.
func (l *life) install(s *testServer) {
	s.upkept.version, s.upkept.bad = foundingVersion, badRunc
	s.prepare = func(ctx context.Context, _ func(member.Preparation)) error {
		if err := session.Sleep(ctx, 3*time.Second); err != nil {
			return err
		}
		broken := undefinedRuntime.isIn(s.agent().Cluster)
		_ = fakeUpkeep{s}.do("", func(*upkept) { s.notReady = broken })
		switch {
		case broken:
			return errors.New(`containerd: CRI plugin status is "error"`)
		case s.diskFull.Load():
			return syscall.ENOSPC
		}
		return nil
	}
	l.turns.faults.set(s.name, func(u upkept) member.Path {
		return failsIf(s.isolated() || strings.HasSuffix(u.version, badPatch), member.PathPod)
	})
}

type lifeSnapshot struct {
	*archive
	file      cluster.Cluster
	published int
}

func (l *life) saveSnapshot() {
	name := pick(l.rand, "cp1", "cp2", "cp3")
	if s := l.named(name); s.stop != nil && l.allControlPlanesJoined() {
		l.snapshot = &lifeSnapshot{l.saveArchive(name, func() {}), l.file, fakeUpkeep{l.named("cp1")}.get().published}
		if spec := l.kept(name); spec.Revision > 0 {
			l.snapshot.saved.Spec = &spec
		}
	}
}

func (l *life) allControlPlanesJoined() bool {
	return !slices.ContainsFunc([]string{"cp1", "cp2", "cp3"}, func(name string) bool {
		s := l.named(name)
		return !s.Joined() && !s.Initialised()
	})
}

// restore loses two control planes, or all three, restores the snapshot, and replaces the lost servers.
func (l *life) restore(newServer bool) {
	// A new server starts with the snapshot's version, which the kubelets must not have left behind.
	if l.snapshot == nil || !l.allControlPlanesJoined() || newServer && !strings.HasPrefix(l.snapshot.saved.Kubernetes, l.newestMinor()) {
		return
	}
	l.endAllFaults()
	on := pick(l.rand, "cp1", "cp2", "cp3")
	lost := slices.DeleteFunc([]string{"cp1", "cp2", "cp3"}, func(name string) bool { return name == on })
	l.log("  on %s", on)
	for _, name := range lost {
		l.powerOff(name)
	}
	l.on("cp1", func(u *upkept) {
		for _, name := range lost {
			l.named(name).promoted = false
			delete(l.book.vault.on, name)
		}
		clear(l.turns.atWork)
		u.published, l.book.spec, l.mistakes.rewound = l.snapshot.published, nil, true
	})
	l.survive(disaster{on: on, from: l.snapshot.archive, newServer: newServer, installed: l.reinstalled}, []string{on})
	for _, name := range lost {
		l.replace(name)
	}
	l.calm = time.Now()
}

// reinstalled prepares a server whose disk has been wiped.
func (l *life) reinstalled(s *testServer) {
	l.on(s.name, func(u *upkept) {
		u.published = l.graves.buried[len(l.graves.buried)-1].upkept.published // it belongs to the cluster
		delete(l.turns.atWork, s.name)
		l.mistakes.forgiven++
		l.install(s)
	})
}

func (l *life) replaceServer() {
	name := pick(l.rand, l.members()...)
	l.endAllFaults()
	if l.live(30 * time.Second); !l.allControlPlanesJoined() || l.controlPlanesOut() > 0 && name[0] == 'c' {
		return
	}
	l.powerOff(name)
	l.replace(name)
	l.calm = time.Now()
}

// replace reinstalls a server that is off, with the user-data of the formation.
func (l *life) replace(name string) {
	l.log("  replacing %s", name)
	l.calm = time.Now()
	for end := time.Now().Add(15 * time.Minute); ; l.live(5 * time.Second) {
		rows, err := l.controlPlane().Members(l.t.Context())
		if err == nil && slices.ContainsFunc(rows, func(m member.Member) bool { return m.Name == name }) {
			_, err = l.controlPlane().Replace(l.t.Context(), true, name)
		}
		if err == nil {
			break
		} else if time.Now().After(end) {
			l.t.Fatalf("cannot replace %s: %v", name, err)
		}
	}
	l.wipe(name)
	l.reinstalled(l.named(name))
	l.join(l.named(name))
}

// join boots a new server. Sometimes the directory fails while that server prepares itself.
func (l *life) join(s *testServer) {
	for _, name := range l.members() {
		if other := l.named(name); other.stop != nil && other.NodeCA() != "" {
			l.on(name, func(u *upkept) { s.upkept.vote.Life = u.vote.Life })
			if s.joinCA = other.NodeCA(); name[0] == 'c' {
				break
			}
		}
	}
	l.boot(s.name)
	if l.rand.IntN(3) == 0 {
		l.pass(2 * time.Second)
		l.log("  the directory fails for 20 s")
		l.faults = append(l.faults, activeFault{"the directory", time.Now().Add(20 * time.Second), l.stopDirectory()})
	}
}

func (l *life) addWorker() {
	name := fmt.Sprint("w", len(l.servers)-2)
	l.on("cp1", func(*upkept) {
		l.add(name, len(l.servers))
		l.install(l.named(name))
	})
	l.join(l.named(name))
}

func (l *life) removeWorker() {
	if s := l.named("w2"); s.stop != nil && len(l.members()) > 4 {
		_, err := l.server("w2").Leaving(l.t.Context(), true, OrderLeave)
		l.log("  error: %v", err)
		l.on("w2", func(*upkept) { l.mistakes.forgiven++ })
	}
}

// rotate may leave a rotation of the encryption key unfinished, as an interrupted command does.
func (l *life) rotate() {
	var err error
	switch kind := pick(l.rand, "encryption", "ca", "agent-ca"); kind {
	case "encryption":
		for i, steps := 0, 1+l.rand.IntN(8); i < steps && err == nil; i++ {
			_, err = l.controlPlane().RotateEncryption(l.t.Context(), true, i == 0)
			l.live(41 * time.Second)
		}
	case "ca":
		_, err = l.controlPlane().RenewCAs(l.t.Context(), true)
	default:
		_, err = l.controlPlane().RotateAgentCA(l.t.Context(), true)
	}
	l.log("  error: %v", err)
}
