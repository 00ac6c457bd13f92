package doctor

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/mustermetal/muster/pkg/device"
	"github.com/mustermetal/muster/pkg/layout"
	"github.com/mustermetal/muster/pkg/member"
	"github.com/mustermetal/muster/pkg/plan"
)

func (s Server) clusterFile(context.Context) member.Check {
	if s.Cluster.Spec.ID == "" {
		return warn("The user-data installs the cluster file. To check a server before its first boot, pass your cluster file with --config.", "cluster file not found")
	}
	return ok("found for cluster %s", s.Cluster.Metadata.Name)
}

func (s Server) metadata(ctx context.Context) member.Check {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	switch err := s.Metadata(ctx); {
	case err == nil:
		return ok("%s metadata is available", s.Device.Platform)
	case s.Role != member.NoRole:
		return warn("Existing members keep using a cached copy of the metadata, but new servers cannot join. Run bootstrap metadata for details.", "cannot read metadata: %v", err)
	default:
		return fail("Run bootstrap metadata for details.", "cannot read metadata: %v", err)
	}
}

func (s Server) macs(context.Context) member.Check {
	if err := s.Device.Describes(s.Hardware); err != nil {
		return fail("Contact your provider, or correct spec.static.", "%v", err)
	}
	if len(s.Device.MACs) == 0 {
		return notChecked("the metadata lists no MAC addresses")
	}
	return ok("the metadata matches this server's MAC addresses")
}

func (s Server) nodeName(context.Context) member.Check {
	if s.Device.Hostname == "" || s.Cluster.Spec.ID == "" {
		return notChecked("metadata or cluster file not found")
	}
	if s.Node.Name != "" {
		return ok("%s at %s, outside the pod and Service subnets", s.Node.Name, s.Node.Private)
	}
	_, err := plan.NodeFor(s.Cluster, s.Device, s.Node.Private)
	return fail("Change the server's metadata or the cluster file.", "%v", err)
}

func (s Server) hardwareID(context.Context) member.Check {
	if s.Cluster.Spec.ID == "" {
		return notChecked("cluster file not found")
	}
	hw, err := device.HW(s.Cluster.Spec.Identity.Source, s.Hardware, s.Device.ID)
	if err != nil {
		return fail("Choose a different spec.identity.source.", "%v", err)
	}
	return ok("%s", hw)
}

func (s Server) doubles(ctx context.Context) member.Check {
	return s.told(ctx, func(own member.Status, t Told) member.Check {
		for _, o := range t.Servers {
			has := o.Address == own.Address || o.Health != nil && slices.Contains(o.Health.Addresses, own.Address)
			if o.Inst != own.Inst && !o.Time.IsZero() && (o.Name == own.Name || o.HW == own.HW || has) {
				return fail("Power off one of the two servers, and assign it a unique name, hardware ID and address.", "%s at %s has the same name, hardware ID or address", o.Name, o.Address)
			}
		}
		return ok("no other server has this name, hardware ID or address")
	})
}

func (s Server) clock(context.Context) member.Check {
	if is, err := s.Synchronised(); err != nil || !is {
		return coded(codeClockNotSynchronised, warn("Configure NTP (see timedatectl).", "the clock is not synchronised"))
	}
	return ok("synchronised")
}

func (s Server) clocks(ctx context.Context) member.Check {
	return s.told(ctx, func(own member.Status, t Told) member.Check {
		for _, o := range t.Servers { // all answered within seconds
			if off := o.Time.Sub(own.Time).Abs(); !o.Time.IsZero() && off > 10*time.Second {
				return coded(codeClockSkew, fail("Check timedatectl on both servers, and configure NTP.", "the clock on %s differs by %s", o.Name, off.Round(time.Second)))
			}
		}
		return ok("the other servers' clocks are within 10 s of this server's clock")
	})
}

func (s Server) freeMemory(context.Context) member.Check {
	var kib int
	_, rest, _ := strings.Cut(s.read("/proc/meminfo"), "MemAvailable:")
	if _, err := fmt.Sscan(rest, &kib); err == nil && kib < 100<<10 { // where the kubelet begins to evict
		return fail("Processes may be OOM-killed and pods evicted. Run ps aux --sort=-rss to find the largest processes.", "less than 100 MiB of memory is available")
	}
	return ok("%d MiB available", kib>>10)
}

// swapOn is for a kubelet that is down because of it.
func (s Server) swapOn(ctx context.Context) member.Check {
	allowed, said := s.Cluster.Spec.Kubernetes.Kubelet["failSwapOn"].(bool)
	if strings.Contains(s.read("/proc/swaps"), "\n") && (allowed || !said) && s.kubelet(ctx).State == member.CheckFail {
		return fail("Run swapoff -a, and remove the swap entry from /etc/fstab.", "swap is enabled, so the kubelet cannot start")
	}
	return ok("swap is not blocking the kubelet")
}

// disks are where a node writes.
var disks = []string{layout.State, layout.EtcdData, layout.KubeletData, "/var/lib/containerd"}

// writable goes by the file system's own options: in the agent's sandbox most mounts are read-only.
func (s Server) writable(context.Context) member.Check {
	mounts := s.read("/proc/self/mountinfo")
	for _, path := range disks {
		var st unix.Stat_t
		if unix.Stat(s.path(path), &st) != nil {
			continue
		}
		device := fmt.Sprintf("%d:%d", unix.Major(st.Dev), unix.Minor(st.Dev))
		for line := range strings.Lines(mounts) {
			f := strings.Fields(line)
			if len(f) > 3 && f[2] == device && slices.ContainsFunc(strings.Split(f[len(f)-1], ","), func(o string) bool { return o == "ro" || o == "emergency_ro" || o == "shutdown" }) {
				return fail("Writes are failing. See dmesg; if it shows disk errors, reboot to run fsck, or replace the disk.", "%s is on a read-only file system", path)
			}
		}
	}
	return ok("the node's file systems are writable")
}

func (s Server) inodes(context.Context) member.Check {
	for _, path := range disks {
		var st unix.Statfs_t
		if unix.Statfs(s.path(path), &st) == nil && st.Ffree < st.Files/20 { // where the kubelet begins to evict
			return fail("Delete unneeded files (find them with du --inodes -x).", "%s has only %d free inodes", path, st.Ffree)
		}
	}
	return ok("more than 5 %% of inodes are free")
}

// fsync writes as etcd's log does, for a second at most, to a file without a name.
func (s Server) fsync(context.Context) member.Check {
	dir := s.path(layout.EtcdData)
	for _, err := os.Stat(dir); err != nil && dir != "/"; _, err = os.Stat(dir) {
		dir = filepath.Dir(dir)
	}
	f, err := os.OpenFile(dir, os.O_WRONLY|unix.O_TMPFILE, 0o600)
	if err != nil {
		return warn("See the writable and space-etcd checks.", "cannot measure fsync latency: %v", err)
	}
	defer f.Close()
	var took []time.Duration
	for end := time.Now().Add(time.Second); len(took) < 200 && time.Now().Before(end); {
		began := time.Now()
		if _, err = f.Write(make([]byte, 2300)); err == nil {
			err = unix.Fdatasync(int(f.Fd()))
		}
		if err != nil {
			return fail("See dmesg and df.", "%v", err)
		}
		took = append(took, time.Since(began))
	}
	slices.Sort(took)
	p99 := took[len(took)*99/100].Round(10 * time.Microsecond)
	if p99 > 10*time.Millisecond && s.Role != member.Worker {
		return coded(codeFsyncSlow, warn("On a control plane, use a dedicated SSD for etcd.", "99th percentile fsync latency is %s in %s; etcd needs less than 10ms", p99, dir))
	}
	return ok("99th percentile latency is %s over %d writes", p99, len(took))
}
