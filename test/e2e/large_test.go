package e2e

import (
	"fmt"
	"os"
	"strconv"
	"strings"
	"testing"
	"time"

	"filippo.io/age"
	"golang.org/x/sys/unix"

	"github.com/mustermetal/muster/images"
	"github.com/mustermetal/muster/pkg/member"
)

// checkBudget is the longest that a write may take while muster only checks the cluster.
const checkBudget = time.Second

// largeCluster is three control planes with a large database.
type largeCluster struct {
	*operator
	size     int64 // of the ballast, in bytes
	identity *age.X25519Identity
	written  []string // the ConfigMaps whose creation was acknowledged
	backup   backup
	results  []string
	unpin    func() // must be called before a disk is unmounted
}

// TestLargeDatabase maintains a cluster with a large database while a client writes, and then
// restores it twice. Each phase also runs alone, or after another has failed.
func TestLargeDatabase(t *testing.T) {
	if os.Getenv("MUSTER_LARGE_MIB") == "" {
		t.Skip("MUSTER_LARGE_MIB is not set: make check-large runs this test")
	}
	mib, err := strconv.ParseInt(os.Getenv("MUSTER_LARGE_MIB"), 10, 64)
	if err != nil || mib < 1 {
		t.Fatalf("MUSTER_LARGE_MIB is %q, expected a positive number", os.Getenv("MUSTER_LARGE_MIB"))
	}
	next := nextKubernetes(t, images.NextPatch)
	l := formLarge(t, mib<<20)
	for _, phase := range []struct {
		name string
		run  func()
	}{
		{"apply", l.testApply},
		{"idle", l.testIdle},
		{"defragmentation", l.testDefragmentation},
		{"snapshot", l.testSnapshot}, // recent enough for the upgrade, which then saves no other
		{"upgrade", func() { l.testUpgrade(next) }},
		{"restore", l.testRestore},
		{"recover", l.testRecover},
	} {
		t.Run(phase.name, func(t *testing.T) {
			l.t = t
			t.Cleanup(func() {
				if t.Failed() {
					l.explain(t) // later phases erase the servers
				}
			})
			l.trim()
			phase.run()
		})
	}
	l.t = t
	t.Logf("with %d MiB in etcd:\n%s", mib, strings.Join(l.results, "\n"))
}

func formLarge(t *testing.T, size int64) *largeCluster {
	identity, err := age.GenerateX25519Identity()
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	var disk unix.Statfs_t
	// Three members, their snapshots, and the copy of a disk that a power loss makes.
	if need := 12 * size; unix.Statfs(dir, &disk) == nil && int64(disk.Bavail)*disk.Bsize < need {
		t.Fatalf("%s has less than %d GiB free. Free some space, or set TMPDIR to a directory on another disk", dir, need>>30)
	}
	c := form(t, shape{controlPlanes: 3, kubernetes: []string{
		"encryptSecrets: true",
		// etcd blocks writes for each batch of a compaction, by default 1,000 keys. The values here
		// are ten times the size of usual objects, so that alone would take over a second.
		fmt.Sprintf("etcd: {extraArgs: [{name: quota-backend-bytes, value: %d}, {name: compaction-batch-limit, value: 100}]}", max(2<<30, 3*size)),
	}})
	c.must(c.rig.SetDiskSize(max(16<<30, 32*size))) // snapshots may take a tenth
	c.bootAll()
	c.awaitReady(6 * time.Minute)

	l := &largeCluster{operator: c.operator(), size: size, identity: identity, backup: backup{file: dir + "/snapshot"}}
	snapshots := &l.file.Spec.Upkeep.Snapshots
	snapshots.Keep, snapshots.Copies, snapshots.Recipients = 1, 1, []string{identity.Recipient().String()}
	l.save()
	c.kubectl("create", "secret", "generic", "marker", "--from-literal", "key=value")
	l.unpin = c.pinDatabases()
	t.Cleanup(l.unpin)
	began := time.Now()
	l.fill(ballastPrefix, size)
	l.record("fill", "%s, database file of %d MiB", since(began), l.fileSize(c.servers[0])>>20)
	l.awaitRevision(1)
	return l
}

// record adds a line to the results at the end of the log.
func (l *largeCluster) record(phase, format string, args ...any) {
	l.t.Helper()
	line := fmt.Sprintf("%-16s", phase) + fmt.Sprintf(format, args...)
	l.t.Log(line)
	l.results = append(l.results, line)
}

func since(began time.Time) time.Duration { return time.Since(began).Round(time.Second) }

func (l *largeCluster) trim() {
	l.t.Helper()
	for _, s := range l.servers {
		if s.Running() {
			l.must(s.Trim(l.ctx))
		}
	}
}

func (l *largeCluster) awaitRevision(revision uint64) {
	l.t.Helper()
	l.awaitUpkeep(3*time.Minute, fmt.Sprint("revision ", revision), func(s member.Status) bool { return idle(s) && s.Spec.Revision == revision })
}

// inService runs a phase in which all servers keep serving: no write takes longer than limit, and
// no member scans its database for a hash.
func (l *largeCluster) inService(phase string, limit time.Duration, run func()) {
	l.t.Helper()
	before := l.counters(hashScans)
	if w := l.whileWriting(phase, run); w.slowest > limit || w.repeated > 0 {
		l.t.Errorf("the slowest write took %s and %d were repeated, expected at most %s and none", w.slowest, w.repeated, limit)
	}
	for i, n := range l.counters(hashScans) {
		if n != before[i] {
			l.t.Errorf("etcd on %s scanned its database %d times for a hash, expected no scan", l.servers[i].Name, n-before[i])
		}
	}
}

// inTurns runs a phase in which one server after the other is out of service. The routers rehash
// connections when a next hop goes or returns, which may reset the one that is open.
func (l *largeCluster) inTurns(phase string, run func()) {
	l.t.Helper()
	if w, most := l.whileWriting(phase, run), 2*len(l.servers); w.repeated > most {
		l.t.Errorf("%d writes were repeated, expected at most %d: one for each change of the routes", w.repeated, most)
	}
}

func (l *largeCluster) testApply() {
	const invocation = "systemctl show -P InvocationID muster"
	var before []string
	for _, s := range l.servers {
		before = append(before, l.sh(s, invocation))
	}
	l.inService("apply", checkBudget, func() {
		l.file.Spec.Upkeep.Snapshots.Every = 12 * time.Hour
		l.save()
		l.awaitRevision(2)
		l.pause(35 * time.Second) // an agent compares hashes 30 s after it starts
	})
	for i, s := range l.servers {
		if l.sh(s, invocation) == before[i] {
			l.t.Errorf("the agent on %s did not restart", s.Name)
		}
	}
}

// testIdle shortens an idle hour to two compactions and the comparison of their hashes. An agent
// makes its first hourly comparison 30 s after it starts, so a restart skips the wait.
func (l *largeCluster) testIdle() {
	l.inService("idle", checkBudget, func() {
		l.compact()
		l.compact()
		asked := l.counters(hashRequests)
		for _, s := range l.servers {
			l.sh(s, "systemctl restart muster")
		}
		l.eventually(2*time.Minute, "a comparison of the members' hashes", func() error {
			l.pause(5 * time.Second)
			for i, n := range l.counters(hashRequests) {
				if n-asked[i] < len(l.servers) {
					return fmt.Errorf("etcd on %s was asked for %d hashes", l.servers[i].Name, n-asked[i])
				}
			}
			return nil
		})
	})
}

// testDefragmentation frees a third of each member's file, and waits for muster to shrink it.
func (l *largeCluster) testDefragmentation() {
	extra := max(l.size/2, 320<<20)
	l.fill(garbagePrefix, extra)
	var before []int64
	for _, s := range l.servers {
		before = append(before, l.fileSize(s))
	}
	l.discard(garbagePrefix)
	l.inTurns("defragmentation", func() {
		l.compact()
		l.awaitUpkeep(10*time.Minute, "smaller database files", func(s member.Status) bool {
			for i, server := range l.servers {
				if server.Name == s.Name && l.fileSize(server) > before[i]-extra/2 {
					return false
				}
			}
			return idle(s)
		})
		l.awaitHops(time.Minute, "all three to announce", l.servers...)
	})
	for i, s := range l.servers {
		l.t.Logf("%s: the database file shrank from %d to %d MiB", s.Name, before[i]>>20, l.fileSize(s)>>20)
	}
}

func (l *largeCluster) testSnapshot() {
	var keep func()
	// All servers share one disk, to which this phase writes the database three times.
	l.inService("snapshot", writeTimeout, func() { keep = l.snapshot() })
	keep()
}

func (l *largeCluster) testUpgrade(next images.Next) {
	l.inTurns("upgrade", func() {
		l.order(next)
		// A control plane saves another snapshot if the last one is ten minutes old.
		l.awaitUpkeep(30*time.Minute, "the upgrade", func(s member.Status) bool { return idle(s) && s.Upkeep.Kubelet == next.Version })
		l.awaitVersion(next.Version)
		l.awaitHops(time.Minute, "all three to announce", l.servers...)
	})
}
