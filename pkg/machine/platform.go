package machine

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/mustermetal/muster/pkg/bootstrap"
	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/device"
	"github.com/mustermetal/muster/pkg/durable"
	"github.com/mustermetal/muster/pkg/identity"
	"github.com/mustermetal/muster/pkg/layout"
	"github.com/mustermetal/muster/pkg/metadata"
	"github.com/mustermetal/muster/pkg/network"
	"github.com/mustermetal/muster/pkg/systemd"
	"github.com/mustermetal/muster/units"
)

// platform reads this server's metadata and keeps a copy for a reboot while the
// service is down.
type platform struct {
	cluster cluster.Cluster
	file    string // the copy, layout.Device on a server
	// timeout is how long a server that has a copy waits for the service.
	timeout time.Duration
	machine metadata.Machine
	// member says that the copy is of this server as a member; nil says that it is none.
	member func(device.Hardware) bool
	// onTrial is set while the settings that describe this server are being tried. The copy must then neither
	// hide that they do not work, nor carry them into the next boot.
	onTrial bool
	log     *slog.Logger
}

// This is the server that the agent runs on.
func This() metadata.Machine {
	return metadata.Machine{Root: os.DirFS("/"), Facts: machineFacts}
}

func readHardware() (device.Hardware, error) { return identity.ReadHardware(os.DirFS("/")) }

// copyTimeout is short, because a formed node must come back without the
// service.
const copyTimeout = 5 * time.Second

// Device asks the service, or takes the copy when there is one and the service
// gives nothing good in a few seconds.
func (p platform) Device(ctx context.Context, report func(error)) (device.Device, error) {
	old, err := readDevice(p.file)
	if err != nil {
		p.log.Warn("metadata: cannot read the cached copy", "error", err)
	}
	if old != nil && p.foreign(*old) {
		old = nil
	}
	machine := p.machine
	if old != nil {
		machine.Last = old.Platform
		if p.isMember() {
			machine.Member = old
		}
	}
	reader, policy, err := metadata.New(p.cluster.Spec, machine)
	if err != nil {
		return device.Device{}, err
	}
	if old != nil && !p.onTrial {
		policy.Deadline = min(policy.Deadline, p.timeout)
	}
	d, err := metadata.Poll(ctx, reader, policy, func(err error, _ int, _ time.Duration) { report(err) })
	switch {
	case err == nil:
		f := reader.Latest()
		p.log.Info("metadata", "platform", f.Platform, "why", f.Why, "from", strings.Join(f.From, " "), "notes", strings.Join(f.Notes, "; "))
		if p.onTrial {
			return d, nil
		}
		err := p.store(d)
		if old != nil && err != nil { // a formed node comes back on a full disk, too
			p.log.Warn("metadata: cannot update the cached copy", "error", err)
			err = nil
		}
		return d, err
	case old != nil && ctx.Err() == nil && !p.onTrial:
		p.log.Warn("metadata: using the cached copy from an earlier boot", "error", err)
		return *old, nil
	}
	return d, err
}

func (p platform) isMember() bool {
	facts, err := p.machine.Facts()
	return err == nil && p.member != nil && p.member(facts.Hardware)
}

// IsMember says that this server is a member.
func IsMember() bool {
	hardware, err := readHardware()
	return err == nil && isMember("/", hardware)
}

// isMember says that others know this server by its name and address, in the cluster or
// as the leader that makes it, and that the disk was here when that began: a copied one
// makes another server of it.
func isMember(root string, hardware device.Hardware) bool {
	found, err := durable.Read(filepath.Join(root, layout.Elect))
	if err != nil || found.State == nil {
		return false
	}
	voted := device.Hardware{MACs: found.State.Hardware.MACs}
	leader, _, decided := found.State.Leader()
	entries, _ := durable.ReadJournal(filepath.Join(root, layout.Journal)) // damaged: the traces tell
	traces, _ := evidence(root)
	known := decided && leader.Inst == found.State.Inst || traces != "" ||
		durable.Last(entries, bootstrap.StepControlPlane) == durable.Done || durable.Last(entries, bootstrap.StepWorker) == durable.Done
	return known && device.SameHardware("same", voted, "same", hardware)
}

// foreign says that the copy came with another machine's disk: with its name and its
// addresses two servers would be one.
func (p platform) foreign(d device.Device) bool {
	facts, err := p.machine.Facts()
	if err != nil {
		return false // nothing is known against it
	}
	if err := d.Describes(facts.Hardware); err != nil {
		p.log.Warn("metadata: ignoring the cached copy from an earlier boot", "error", err)
		return true
	}
	return false
}

func (p platform) store(d device.Device) error {
	data, err := metadata.Marshal(d)
	if err != nil {
		return err
	}
	return durable.WriteFile(p.file, data, 0o600)
}

// readDevice returns the copy, nil when there is none or none that can be read.
func readDevice(path string) (*device.Device, error) {
	data, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("reading the cached metadata: %w", err)
	}
	d, err := metadata.Unmarshal(data)
	if err != nil {
		return nil, err
	}
	return &d, nil
}

// machineFacts is what the kernel says of this server.
func machineFacts() (metadata.Facts, error) {
	var f metadata.Facts
	var err error
	if f.Hostname, err = os.Hostname(); err != nil {
		return f, fmt.Errorf("reading the hostname: %w", err)
	}
	if f.Hardware, err = readHardware(); err != nil {
		return f, err
	}
	f.Links, err = network.Links(f.Hardware.MACs)
	return f, err
}

// runUnit starts a unit that may be needed before preparation has laid it.
func runUnit(ctx context.Context, manager *systemd.Manager, unit string) error {
	if _, err := manager.Install(ctx, map[string][]byte{unit: units.For(ownPrefix().Move)[unit]}); err != nil {
		return err
	}
	return manager.Start(ctx, unit)
}

// readDrive starts the unit that may open disks.
func readDrive(ctx context.Context, manager *systemd.Manager) error {
	err := runUnit(ctx, manager, layout.UnitDrive)
	if errors.Is(err, context.DeadlineExceeded) {
		return fmt.Errorf("%w: the disk may be slow or faulty", err)
	}
	return err
}
