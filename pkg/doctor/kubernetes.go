package doctor

import (
	"context"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/layout"
	"github.com/mustermetal/muster/pkg/member"
)

func (s Server) agent(ctx context.Context) member.Check {
	switch _, err := s.Agent(ctx); {
	case err == nil:
		return ok("it answers")
	case s.Role == member.NoRole:
		return warn("Before a first boot that is as it should be. Else see systemctl status muster muster-fetch.", "it does not answer")
	}
	return fail("Run systemctl restart muster; journalctl -u muster says why it ended.", "it does not answer")
}

// service checks a unit, and a program that runs by whether it says anything on its socket. follows
// is what its absence means.
func (s Server) service(ctx context.Context, what, unit, follows, network, address, question string) member.Check {
	short := strings.TrimSuffix(unit, ".service")
	remedy := follows + " Run systemctl restart " + short + "; journalctl -u " + short + " says what happened."
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	c, err := new(net.Dialer).DialContext(ctx, network, address)
	if err == nil {
		defer c.Close()
		_ = c.SetDeadline(time.Now().Add(patience))
		_, _ = c.Write([]byte(question))
		if _, err := c.Read(make([]byte, 512)); errors.Is(err, os.ErrDeadlineExceeded) {
			return fail(remedy, "%s hangs", what)
		}
		return ok("it runs")
	}
	state, err := s.Unit(ctx, unit)
	switch {
	case err != nil:
		return warn("See systemctl status.", "%v", err)
	case state == "running" || state == "start":
		return ok("it runs")
	case state == "auto-restart":
		return fail(remedy, "%s ends again and again", what)
	}
	return fail(remedy, "%s does not run", what)
}

const anyPage = "GET /healthz HTTP/1.0\r\n\r\n"

func (s Server) directory(ctx context.Context) member.Check {
	if s.Role != member.ControlPlane {
		return noPlane
	}
	return s.service(ctx, "the directory", layout.UnitDirectory, "Without a majority of its copies no server can join, and upkeep waits.", "unix", s.path(layout.DirectorySock), anyPage)
}

func (s Server) speaker(ctx context.Context) member.Check {
	if !s.Speaks {
		return notChecked("muster announces nothing from this server")
	}
	return s.service(ctx, "the BGP speaker", layout.UnitAnnounce, "The server announces no address.", "unix", s.path(layout.AnnounceSock), anyPage)
}

func (s Server) containerd(ctx context.Context) member.Check {
	if s.Role == member.NoRole {
		return noNode
	}
	return s.service(ctx, "containerd", layout.UnitContainerd, "Pods there go on, but none starts or ends.", "unix", s.path(layout.Containerd), anyPage)
}

func (s Server) kubelet(ctx context.Context) member.Check {
	if s.Role == member.NoRole {
		return noNode
	}
	return s.service(ctx, "the kubelet", layout.UnitKubelet, "Pods there go on, until Kubernetes moves them after five minutes.", "tcp", "127.0.0.1:10248", anyPage)
}

func (s Server) images(ctx context.Context) member.Check {
	missing, err := s.Images(ctx)
	switch {
	case err != nil:
		return notChecked("kubeadm or containerd is not there, or does not answer")
	case s.Role == member.Worker:
		missing = slices.DeleteFunc(missing, func(image string) bool { return !strings.Contains(image, "/pause:") })
	}
	if len(missing) > 0 {
		return warn("They are pulled when they are needed; without a way to their registry see docs/images.md.", "containerd lacks %s", strings.Join(missing, ", "))
	}
	return ok("containerd has those of Kubernetes")
}

func (s Server) podNetwork(context.Context) member.Check {
	if s.Role == member.NoRole {
		return noNode
	}
	if files, _ := filepath.Glob(s.path(layout.CNIConfDir) + "/*.[cj]*"); len(files) == 0 { // conf, conflist, json
		return fail("No pod can start there. Its pod on that node writes it at its start: see kubectl get pods -A -o wide. If the cluster has none, install one.", "there is no pod network: %s is empty", layout.CNIConfDir)
	}
	return ok("it is configured")
}

func (s Server) etcd(ctx context.Context) member.Check {
	return s.told(ctx, func(own member.Status, _ Told) member.Check {
		if own.Health == nil || own.Health.Etcd == nil {
			return noPlane
		}
		if e := own.Health.Etcd; !e.Leader || e.Full {
			return fail("bootstrap status says why.", "it does not run, has no leader, or is full")
		}
		return ok("it has a leader, and %d voters", len(own.Health.Etcd.Voters))
	})
}

// whyNot is the remedy for a static pod.
func (s Server) whyNot(name string) string {
	manifest := layout.Manifests + "/" + name + ".yaml"
	info, err := os.Stat(s.path(manifest))
	if err != nil {
		return manifest + " is missing: put it back."
	}
	return "See crictl logs $(crictl ps -aql --name " + name + "), and " + manifest + ", last changed " + info.ModTime().UTC().Format("Jan 2 15:04:05 UTC") + "."
}

func (s Server) apiServer(ctx context.Context) member.Check {
	if s.Role != member.ControlPlane {
		return noPlane
	}
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	switch err := s.APIServer(ctx); {
	case err == nil:
		return ok("it is ready")
	case errors.Is(err, syscall.ECONNREFUSED):
		return fail(s.whyNot("kube-apiserver"), "the API server does not run")
	case ctx.Err() != nil:
		return fail(s.whyNot("kube-apiserver"), "the API server hangs")
	}
	return fail(s.whyNot("kube-apiserver"), "the API server is not ready")
}

func (s Server) controllerManager(ctx context.Context) member.Check {
	return s.component(ctx, "kube-controller-manager", 10257, s.Cluster.Spec.Kubernetes.ControllerManager)
}

func (s Server) scheduler(ctx context.Context) member.Check {
	return s.component(ctx, "kube-scheduler", 10259, s.Cluster.Spec.Kubernetes.Scheduler)
}

func (s Server) component(ctx context.Context, name string, port uint16, c cluster.Component) member.Check {
	if s.Role != member.ControlPlane {
		return noPlane
	}
	if slices.ContainsFunc(c.ExtraArgs, func(a cluster.ExtraArg) bool { return a.Name == "secure-port" }) {
		return notChecked("it has another port")
	}
	for _, at := range []netip.Addr{netip.AddrFrom4([4]byte{127, 0, 0, 1}), netip.IPv6Loopback(), s.Node.Private} {
		if dial(ctx, "tcp", netip.AddrPortFrom(at, port).String()) == nil {
			return ok("it runs")
		}
	}
	who := "One on another control plane does its work. "
	if s.Cluster.Spec.Servers.ControlPlanes == 1 {
		who = "There is no other control plane, so new pods wait. "
	}
	return fail(who+s.whyNot(name), "%s does not run", name)
}

func (s Server) certificates(context.Context) member.Check {
	return s.dates("The agent renews it by itself, at once after systemctl restart muster.", layout.KubeletPKI+"/kubelet-client-current.pem",
		"apiserver.crt", "apiserver-kubelet-client.crt", "apiserver-etcd-client.crt", "front-proxy-client.crt", "etcd/server.crt", "etcd/peer.crt")
}

func (s Server) authorities(context.Context) member.Check {
	return s.dates("Run bootstrap rotate ca on a control plane.", "ca.crt", "front-proxy-ca.crt", "etcd/ca.crt")
}

// dates looks at the certificate that ends first.
func (s Server) dates(remedy string, files ...string) member.Check {
	var first *x509.Certificate
	var name string
	for _, file := range files {
		if !filepath.IsAbs(file) {
			file = layout.KubernetesPKI + "/" + file
		}
		data, err := os.ReadFile(s.path(file))
		if err != nil {
			continue
		}
		block, _ := pem.Decode(data)
		if block == nil {
			return fail("Put it back from a copy, or reinstall the server.", "%s holds no certificate", file)
		}
		if c, err := x509.ParseCertificate(block.Bytes); err == nil && (first == nil || c.NotAfter.Before(first.NotAfter)) {
			first, name = c, file
		}
	}
	if first == nil {
		return noNode
	}
	switch end, left := first.NotAfter.UTC().Format("2006-01-02 15:04 UTC"), time.Until(first.NotAfter); {
	case left < 0:
		return fail(remedy+" If that date is not past, set the clock.", "the certificate %s ended on %s", name, end)
	case left < 30*24*time.Hour:
		return warn(remedy, "%s ends on %s", name, end)
	default:
		return ok("the first ends on %s", end)
	}
}

func (s Server) snapshot(ctx context.Context) member.Check {
	return s.told(ctx, func(_ member.Status, t Told) member.Check {
		var newest member.Snapshot
		var failing []string
		for _, o := range t.Servers {
			if one := o.Snapshots.Newest; one.Time.After(newest.Time) && !one.InFuture(time.Now()) {
				newest = one
			}
			if !o.Snapshots.UploadFailingSince.IsZero() {
				failing = append(failing, o.Name)
			}
		}
		switch {
		case s.Role == member.NoRole:
			return noNode
		case time.Since(newest.Time) > 48*time.Hour:
			return warn("Run bootstrap snapshot on a control plane.", "no snapshot of etcd was saved in the last two days")
		case len(failing) > 0:
			return warn("Run bootstrap status for the reason.", "uploads to S3 are failing on %s", strings.Join(failing, ", "))
		case newest.Recipients == 0:
			return warn("Add a key of yours to spec.upkeep.snapshots.recipients.", "snapshots are lost with the control planes")
		}
		return ok("the newest is %s old", time.Since(newest.Time).Round(time.Minute))
	})
}
