package machine

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"os"
	"regexp"
	"slices"
	"time"

	"github.com/mustermetal/muster/pkg/bootstrap"
	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/doctor"
	"github.com/mustermetal/muster/pkg/durable"
	"github.com/mustermetal/muster/pkg/host"
	"github.com/mustermetal/muster/pkg/internal/enforcer"
	"github.com/mustermetal/muster/pkg/internal/hostos"
	"github.com/mustermetal/muster/pkg/kubeadm"
	"github.com/mustermetal/muster/pkg/layout"
	"github.com/mustermetal/muster/pkg/limit"
	"github.com/mustermetal/muster/pkg/member"
	"github.com/mustermetal/muster/pkg/metadata"
	"github.com/mustermetal/muster/pkg/metrics"
	"github.com/mustermetal/muster/pkg/plan"
	"github.com/mustermetal/muster/pkg/support"
	"github.com/mustermetal/muster/pkg/systemd"
)

// ownDoctor implements bootstrap.Doctor.
type ownDoctor struct {
	revised *Revisions
	units   *systemd.Manager
	watch   doctor.Watch
}

// patient is this server for the checks that the agent runs, too.
func patient(c cluster.Cluster, units *systemd.Manager, p bootstrap.Patient) doctor.Server {
	return doctor.Server{
		Root: "/", Cluster: c, Device: p.Device, Node: p.Node, Role: p.Role, Speaks: p.Speaks,
		APIServer: (&kubeadm.Kubeadm{Root: "/"}).Healthy,
		Starved:   starved,
		Balancer:  balancerStatus,
		Enforcer:  enforcer.Read,
		Unit: func(ctx context.Context, name string) (string, error) {
			if units == nil {
				return "", errors.New("cannot connect to systemd")
			}
			o, err := units.State(ctx, name)
			return o.SubState, err
		},
		Metadata: func(ctx context.Context) error {
			_, err := readMetadata(ctx, c, p)
			return err
		},
	}
}

func readMetadata(ctx context.Context, c cluster.Cluster, p bootstrap.Patient) (metadata.Finding, error) {
	this := This()
	if this.Last = p.Device.Platform; p.Role != member.NoRole {
		this.Member = &p.Device
	}
	reader, err := metadata.NewReader(c.Spec, this)
	if err != nil {
		return metadata.Finding{}, err
	}
	return reader.Read(ctx)
}

func (d *ownDoctor) Failed(ctx context.Context, p bootstrap.Patient, how bootstrap.Asked) []member.Check {
	starting := slices.ContainsFunc([]string{layout.Boot, layout.KubeletConf, layout.PolicyEnforcer}, func(path string) bool {
		info, err := os.Stat(path)
		return err == nil && time.Since(info.ModTime()).Abs() < 2*time.Minute
	})
	return d.watch.Failed(ctx, patient(d.revised.Effective(), d.units, p), doctor.Ask{Hurry: how.Hurry, Person: how.Person, Starting: starting})
}

func (*ownDoctor) Addresses() []netip.Addr { return doctor.Addresses() }

func (*ownDoctor) Unreached(ctx context.Context, at netip.Addr, ports []uint16) []uint16 {
	return doctor.Unreached(ctx, at, ports)
}

func (d *ownDoctor) Notice(ctx context.Context, line string) error {
	if err := durable.WriteFile(layout.Notice, []byte(withFullPath(line, "/", ownPrefix())+"\n"), 0o600); err != nil {
		return err
	}
	return runUnit(ctx, d.units, layout.UnitNotice)
}

// agentCommand matches the program's name in advice such as "Run bootstrap status".
var agentCommand = regexp.MustCompile(`\b([Rr]un|[Ss]ee|with) bootstrap `)

// withFullPath spells out the agent's path if sudo does not find it, as on the RHEL family.
func withFullPath(line, root string, prefix layout.Prefix) string {
	if hostos.SudoFinds(root, prefix.Bin()) {
		return line
	}
	return agentCommand.ReplaceAllString(line, "$1 "+prefix.Agent()+" ")
}

func (d *ownDoctor) Support(ctx context.Context) ([]byte, error) {
	return Collect(ctx, support.Files{}, d.revised.Effective(), d.revised.own).Pack(time.Now())
}

// Collect adds what support needs of this server to some files, and takes the secrets out of all.
func Collect(ctx context.Context, files support.Files, effective, own cluster.Cluster) support.Files {
	return support.Server{Root: "/", Clusters: []cluster.Cluster{effective, own}, Run: host.Run, Firewall: ListFirewall}.Collect(ctx, files)
}

// keptMarks is the content of layout.Marks (docs/formats.md).
type keptMarks struct {
	Version int           `json:"version"`
	Marks   []member.Mark `json:"marks"`
}

func (*ownDoctor) Marks() []member.Mark {
	var kept keptMarks
	if readJSON(layout.Marks, &kept) != nil || kept.Version != 1 {
		return nil // nothing is decided by them
	}
	return kept.Marks
}

func (*ownDoctor) KeepMarks(all []member.Mark) error {
	return writeJSON(layout.Marks, keptMarks{1, all})
}

// Told is what the agent tells the checks.
type Told = doctor.Told

// Examine runs all checks of this server. ask has its agent tell, and has others try these ports.
func Examine(ctx context.Context, c cluster.Cluster, ask func(context.Context, []uint16) (doctor.Told, error)) []member.Check {
	var p bootstrap.Patient
	if isNode(layout.Journal) {
		p.Role = member.Worker
		if _, err := os.Stat(layout.AdminConf); err == nil {
			p.Role = member.ControlPlane
		}
	}
	if stored, _ := readDevice(layout.Device); stored != nil { // else the check of the metadata says why
		p.Device = *stored
	} else {
		reading, cancel := context.WithTimeout(ctx, 2*time.Second)
		defer cancel()
		found, _ := readMetadata(reading, c, p)
		p.Device = found.Device
	}
	private, _ := p.Device.Private(4)
	if c.Spec.ID != "" {
		p.Node, _ = plan.NodeFor(c, p.Device, netip.Addr{}) // the check of the name says why not
	}
	p.Node.Private = cmp.Or(p.Node.Private, private.Prefix.Addr())
	_, err := os.Stat(layout.AnnouncePlan)
	p.Speaks = err == nil && p.Role != member.NoRole
	units, err := systemd.Open(ctx, layout.UnitDir, durable.WriteFile)
	if err == nil {
		defer units.Close()
	}
	h, s := newHost(c, units, nil, slog.New(slog.DiscardHandler)), patient(c, units, p)
	h.MayLead = func() bool { is, _ := plan.Eligible(c.Spec.Servers.Eligible, p.Device); return is }
	s.Hardware, _ = readHardware() // the check of the hardware ID says what is missing
	s.Synchronised, s.Images = clock{}.Synchronised, h.MissingImages
	if units != nil {
		s.HostFirewall = h.examineFirewalls
	}
	s.Agent = func(ctx context.Context) (doctor.Told, error) {
		return ask(ctx, doctor.Ports(c.Spec.Ports, p.Role == member.ControlPlane))
	}
	return append(h.Look(), doctor.Run(ctx, s)...)
}

// ServeMetrics answers Prometheus on the private address, once that is known, until ctx ends.
func ServeMetrics(ctx context.Context, port uint16, server *bootstrap.Server, counts metrics.Counts, log *slog.Logger) {
	mux := http.NewServeMux()
	mux.HandleFunc("GET /metrics", func(w http.ResponseWriter, r *http.Request) {
		own, causes := server.Measured(r.Context())
		w.Header().Set("Content-Type", "text/plain; version=0.0.4")
		_, _ = w.Write([]byte(metrics.Text(own, causes, counts))) // it asks again
	})
	web := &http.Server{Handler: mux, ReadTimeout: 10 * time.Second, WriteTimeout: 10 * time.Second, IdleTimeout: 2 * time.Minute, MaxHeaderBytes: 8 << 10}
	defer context.AfterFunc(ctx, func() { _ = web.Close() })()
	for pause := time.Second; port != 0; {
		select {
		case <-ctx.Done():
			return
		case <-time.After(pause):
		}
		at := server.Status(ctx).Address
		if !at.IsValid() {
			continue
		}
		l, err := new(net.ListenConfig).Listen(ctx, "tcp", netip.AddrPortFrom(at, port).String())
		if err == nil {
			err = web.Serve(limit.New(4, 32, log).Listen(l))
		}
		if pause = time.Minute; ctx.Err() == nil {
			log.Warn("cannot serve metrics; check spec.ports.metrics", "error", err)
		}
	}
}
