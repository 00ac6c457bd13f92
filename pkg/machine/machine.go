// Package machine wires the real adapters into the agent (pkg/bootstrap), and gives the
// commands access to this server. Packages above it never open a netlink socket, D-Bus or
// a database. It is meant only for muster's own programs.
//
// internal/keys stores the agent's keys, internal/peers finds the other servers, and
// internal/teardown implements reset.
package machine

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"time"

	"github.com/mustermetal/muster/pkg/announce"
	"github.com/mustermetal/muster/pkg/bootstrap"
	"github.com/mustermetal/muster/pkg/device"
	"github.com/mustermetal/muster/pkg/directory"
	"github.com/mustermetal/muster/pkg/durable"
	"github.com/mustermetal/muster/pkg/events"
	"github.com/mustermetal/muster/pkg/firewall"
	"github.com/mustermetal/muster/pkg/kubeadm"
	"github.com/mustermetal/muster/pkg/layout"
	"github.com/mustermetal/muster/pkg/machine/internal/causes"
	"github.com/mustermetal/muster/pkg/machine/internal/kubehost"
	"github.com/mustermetal/muster/pkg/machine/internal/probehost"
	"github.com/mustermetal/muster/pkg/network"
	"github.com/mustermetal/muster/pkg/systemd"
	"github.com/mustermetal/muster/pkg/tpm"
)

// Open creates the adapters that depend only on this server.
func Open(ctx context.Context, revised *Revisions, log *slog.Logger) (bootstrap.Machine, error) {
	before := revised.now.Spec
	if err := revised.beginTrial(); err != nil {
		log.Warn("cannot start the trial of a spec revision", "error", err)
	}
	c := revised.now
	var none bootstrap.Machine
	if err := errors.Join(os.MkdirAll(layout.State, 0o700), os.MkdirAll(layout.Run, 0o700)); err != nil {
		return none, err
	}
	boot, err := readBoot()
	if err != nil {
		return none, err
	}
	journal, err := durable.OpenJournal(layout.Journal, boot, time.Now)
	if err != nil {
		return none, err
	}
	units, err := systemd.Open(ctx, layout.UnitDir, durable.WriteFile)
	if err != nil {
		return none, err
	}
	go trackEnforcer(ctx, c.Spec, log)
	here := This()
	here.Drive = func(ctx context.Context) error { return readDrive(ctx, units) }
	k := newKubernetes(c, units, journal)
	k.Own = revised.own
	have := newArtifacts(c, log)
	host, certificates := newHost(c, units, have.Store, log), newCertificates(units)
	id := &settler{cluster: c, boot: boot, root: "/", hardware: readHardware, forget: journal.Forget, log: log}
	saved := newSnapshots(k.Kubeadm, have)
	restores := restoreServer{restorer: newRestorer(k.Kubeadm), EtcdData: kubeadm.EtcdData{Kubeadm: k.Kubeadm}, k: k.Kubeadm, snapshots: saved.Store, fence: id.current}
	if err := errors.Join(os.RemoveAll(layout.SnapshotWork), restores.Discard()); err != nil { // left by a power loss
		log.Warn("cannot remove an unencrypted snapshot", "error", err)
	}
	inspector, kubeHost := &nodeInspector{}, kubehost.New("/")
	return bootstrap.Machine{
		Cluster: c, Log: log, Now: time.Now,
		Notify:       func(text string) { notifyOnce(log, systemd.Status(text)) },
		Metadata:     platform{cluster: c, onTrial: !sameMetadata(before, c.Spec), file: layout.Device, timeout: copyTimeout, machine: here, member: func(h device.Hardware) bool { return isMember("/", h) }, log: log},
		Network:      kernelNetwork{network.New(layout.NetworkState, log)},
		Firewall:     firewall.New(layout.FirewallState, log),
		Allowlist:    allowlistFile{layout.Allowlist, c.Spec.ID},
		Probes:       bootstrap.ProbeHost{Pod: newProbePod(c.Spec, units), Inspect: inspector.Inspect, Pressure: probehost.Pressure, Queue: policyQueue, Unproxied: probehost.Unproxied(c.Spec.Kubernetes), SYN: kubeHost.SYN},
		Host:         host,
		Journal:      journal,
		Kubernetes:   k,
		Authority:    k,
		Certificates: certificates,
		Upkeep:       withRuntime(newUpkeep(k.Kubeadm, certificates, host.Host, have, saved, boot), host.Host, have, revised.all),
		Encryption:   k,
		Doctor:       &ownDoctor{revised: revised, units: units},
		TPM:          &tpmUnit{Challenger: tpm.NewChallenger(), units: units},
		Addons:       addOns{list: c.Spec.Addons, spec: revised.all, revision: revised.running.Revision, kubernetes: k},
		Directory:    directoryUnit{units: units, Client: directory.NewClient(layout.DirectorySock), data: layout.Directory, plan: layout.DirectoryPlan, port: c.Spec.Ports.Directory, state: id.current},
		Assigner:     newAssigner(c.Spec, log),
		Speaker:      speaker{units: units, Client: announce.NewClient(layout.AnnounceSock), plan: layout.AnnouncePlan},
		Link:         newLinkUnit(units, log),
		Health:       healthFor(c.Spec),
		Clock:        clock{},
		Revisions:    revised,
		Trials:       revised,
		HostTester:   hostTester{host.Host},
		Program:      newProgram(c, have, units),
		Outward:      events.For(c.Spec, log),
		AdminAPI:     openAdminAPI,
		KubeHost:     kubeHost,
		Settle:       func(d device.Device) (bootstrap.Settled, error) { return id.settle(d) },
		Connect: func(ctx context.Context, self bootstrap.Self, server *bootstrap.Server) (bootstrap.Fabric, error) {
			inspector.Store(causes.New(c.Spec, self.Node.Name))
			_, fabric, err := connect(ctx, layout.PKI, layout.Revoked, c, have, restores, log, self, server)
			fabric.State = id
			fabric.GoStands = func(epoch uint64) error { return writeGoStands(layout.GoStands, self.Inst, epoch) }
			return fabric, err
		},
		LocalEndpoint: localEndpoint{root: "/", units: units},
	}, nil
}
