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
		return ok("responding")
	case s.Role == member.NoRole:
		return warn("This is expected if the agent has not been installed yet. Otherwise, see systemctl status muster muster-fetch.", "the agent is not responding")
	}
	return fail("Run systemctl restart muster, and see journalctl -u muster.", "the agent is not responding")
}

// service checks a unit, and a program that runs by whether it says anything on its socket. follows
// is what its absence means.
func (s Server) service(ctx context.Context, what, unit, follows, network, address, question string) member.Check {
	short := strings.TrimSuffix(unit, ".service")
	remedy := follows + " Run systemctl restart " + short + ", and see journalctl -u " + short + "."
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	c, err := new(net.Dialer).DialContext(ctx, network, address)
	if err == nil {
		defer c.Close()
		_ = c.SetDeadline(time.Now().Add(requestTimeout))
		_, _ = c.Write([]byte(question))
		if _, err := c.Read(make([]byte, 512)); errors.Is(err, os.ErrDeadlineExceeded) {
			program := short
			if strings.HasPrefix(short, "muster") {
				program = "bootstrap"
			}
			if s.Starved != nil && s.Starved(program) {
				return overloaded(what)
			}
			return fail(remedy, "%s is not responding", what)
		}
		return ok("running")
	}
	state, err := s.Unit(ctx, unit)
	switch {
	case err != nil:
		return warn("See systemctl status.", "%v", err)
	case state == "running" || state == "start":
		return ok("running")
	case state == "auto-restart":
		return fail(remedy, "%s is crash-looping", what)
	}
	return fail(remedy, "%s is not running", what)
}

// overloaded is only a warning, which status does not report: restarting the program would not help.
func overloaded(what string) member.Check {
	return coded(codeTimeout, warn("See uptime and top.", "%s is slow because this server is overloaded", what))
}

const anyPage = "GET /healthz HTTP/1.0\r\n\r\n"

func (s Server) directory(ctx context.Context) member.Check {
	if s.Role != member.ControlPlane {
		return noPlane
	}
	return s.service(ctx, "the directory", layout.UnitDirectory, "Without a majority of directory members, servers cannot join and upkeep is blocked.", "unix", s.path(layout.DirectorySock), anyPage)
}

func (s Server) speaker(ctx context.Context) member.Check {
	if !s.Speaks {
		return notChecked("this server does not run muster's BGP speaker")
	}
	effect := "The server is not announcing any addresses."
	if s.Cluster.Spec.Network.UsesLink() {
		effect = "The server is not announcing any addresses over BGP."
	}
	return s.service(ctx, "the BGP speaker", layout.UnitAnnounce, effect, "unix", s.path(layout.AnnounceSock), anyPage)
}

func (s Server) containerd(ctx context.Context) member.Check {
	if s.Role == member.NoRole {
		return noNode
	}
	return s.service(ctx, "containerd", layout.UnitContainerd, "Existing pods keep running, but no pod can be started or stopped.", "unix", s.path(layout.Containerd), anyPage)
}

func (s Server) kubelet(ctx context.Context) member.Check {
	if s.Role == member.NoRole {
		return noNode
	}
	return s.service(ctx, "kubelet", layout.UnitKubelet, "Pods on this node keep running, and will be evicted after five minutes.", "tcp", "127.0.0.1:10248", anyPage)
}

func (s Server) images(ctx context.Context) member.Check {
	missing, err := s.Images(ctx)
	switch {
	case err != nil:
		return notChecked("kubeadm or containerd is not installed or not responding")
	case s.Role == member.Worker:
		missing = slices.DeleteFunc(missing, func(image string) bool { return !strings.Contains(image, "/pause:") })
	}
	if len(missing) > 0 {
		return warn("The images will be pulled when needed. For air-gapped servers, see docs/images.md.", "images missing from containerd: %s", strings.Join(missing, ", "))
	}
	return ok("all required Kubernetes images are present")
}

func (s Server) podNetwork(context.Context) member.Check {
	if s.Role == member.NoRole {
		return noNode
	}
	if files, _ := filepath.Glob(s.path(layout.CNIConfDir) + "/*.[cj]*"); len(files) == 0 { // conf, conflist, json
		return fail("Pods cannot start on this node. The CNI plugin's pod writes the configuration when it starts: check that pod with kubectl get pods -A -o wide. If the cluster has no CNI plugin, install one.", "the pod network is not configured: %s is empty", layout.CNIConfDir)
	}
	return ok("configured")
}

func (s Server) etcd(ctx context.Context) member.Check {
	return s.told(ctx, func(own member.Status, _ Told) member.Check {
		if own.Health == nil || own.Health.Etcd == nil {
			return noPlane
		}
		switch e := own.Health.Etcd; {
		case !e.Leader && !e.Down && e.Index == 0 && s.Starved != nil && s.Starved("etcd"): // the request timed out
			return overloaded("etcd")
		case !e.Leader || e.Full:
			return fail("Run bootstrap status for details.", "etcd is not running, has no leader, or is out of space")
		}
		return ok("leader elected, %d voting members", len(own.Health.Etcd.Voters))
	})
}

// whyNot is the remedy for a static pod.
func (s Server) whyNot(name string) string {
	manifest := layout.Manifests + "/" + name + ".yaml"
	info, err := os.Stat(s.path(manifest))
	if err != nil {
		return manifest + " is missing: restore the file."
	}
	return "See crictl logs $(crictl ps -aql --name " + name + "), and check " + manifest + " (last modified " + info.ModTime().UTC().Format("Jan 2 15:04:05 UTC") + ")."
}

func (s Server) apiServer(ctx context.Context) member.Check {
	if s.Role != member.ControlPlane {
		return noPlane
	}
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	switch err := s.APIServer(ctx); {
	case err == nil:
		return ok("ready")
	case errors.Is(err, syscall.ECONNREFUSED):
		return fail(s.whyNot("kube-apiserver"), "the API server is not running")
	case s.Starved != nil && s.Starved("kube-apiserver", "etcd"):
		return overloaded("the API server")
	case ctx.Err() != nil:
		return fail(s.whyNot("kube-apiserver"), "the API server is not responding")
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
		return notChecked("a custom secure-port is configured")
	}
	for _, at := range []netip.Addr{netip.AddrFrom4([4]byte{127, 0, 0, 1}), netip.IPv6Loopback(), s.Node.Private} {
		if dial(ctx, "tcp", netip.AddrPortFrom(at, port).String()) == nil {
			return ok("running")
		}
	}
	who := "The replica on another control plane will take over. "
	if s.Cluster.Spec.Servers.ControlPlanes == 1 {
		who = "There is no other control plane, so new pods will not start. "
	}
	return fail(who+s.whyNot(name), "%s is not running", name)
}

func (s Server) certificates(context.Context) member.Check {
	found := s.dates("The agent renews the certificate automatically. To renew it now, run systemctl restart muster.", layout.KubeletPKI+"/kubelet-client-current.pem",
		"apiserver.crt", "apiserver-kubelet-client.crt", "apiserver-etcd-client.crt", "front-proxy-client.crt", "etcd/server.crt", "etcd/peer.crt")
	if found.State != member.CheckOK || s.Role == member.NoRole || s.Cluster.Spec.Kubernetes.Kubelet["serverTLSBootstrap"] != true {
		return found
	}
	// Only a warning: the node and its pods work without this certificate.
	const remedy = "kubectl logs and exec fail on this node without a valid serving certificate. " +
		"Run kubectl describe csr to see why the kubelet's request is pending."
	switch serving := s.dates(remedy, layout.KubeletPKI+"/kubelet-server-current.pem"); {
	case serving.Skipped:
		return coded(codeServingCertificate, warn(remedy, "the kubelet has no serving certificate"))
	case serving.State != member.CheckOK:
		return coded(codeServingCertificate, warn(serving.Remedy, "%s", serving.Text))
	}
	return found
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
			return coded(codeCertificateInvalid, fail("Restore the file from a backup, or reinstall the server.", "%s does not contain a certificate", file))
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
		return fail(remedy+" If that date is in the future, correct the system clock.", "certificate %s expired on %s", name, end)
	case left < 30*24*time.Hour:
		return warn(remedy, "certificate %s expires on %s", name, end)
	default:
		return ok("earliest expiry is %s", end)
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
			return coded(codeSnapshotOld, warn("Run bootstrap snapshot on a control plane.", "no etcd snapshot was saved in the last two days"))
		case len(failing) > 0:
			return coded(codeSnapshotUpload, warn("Run bootstrap status for details.", "uploads to S3 are failing on %s", strings.Join(failing, ", ")))
		case newest.Recipients == 0:
			return coded(codeSnapshotNoRecipients, warn("Add your age recipient to spec.upkeep.snapshots.recipients.", "snapshots cannot be decrypted if all control planes are lost"))
		}
		return ok("the newest snapshot is %s old", time.Since(newest.Time).Round(time.Minute))
	})
}
