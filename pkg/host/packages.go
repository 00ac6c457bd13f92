package host

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/mustermetal/muster/pkg/internal/hostos"
	"github.com/mustermetal/muster/pkg/member"
)

// missingPrograms returns the missing programs that kubeadm's preflight checks require. The
// kubelet needs no others, and kube-proxy and the pod networks have theirs in their images.
func (h *Host) missingPrograms() []string {
	return slices.DeleteFunc([]string{"cp", "losetup", "mount"}, func(name string) bool {
		return hostos.HasProgram(h.Root, name) || isIgnored(h.Cluster.Spec.Kubernetes, "FileExisting-"+name)
	})
}

func (h *Host) mayInstall() bool {
	return h.InstallPackages != nil && h.Cluster.Spec.Host.InstallPackages
}

// installPrograms installs missing programs if that is allowed. checkSystem reports the rest.
func (h *Host) installPrograms(ctx context.Context, progress func(string)) error {
	if !h.mayInstall() || h.formed() {
		return nil
	}
	d := hostos.ReadDistribution(h.Root)
	var packages []string
	for _, program := range h.missingPrograms() {
		if name := d.ProgramPackage(program); name != "" && !slices.Contains(packages, name) {
			packages = append(packages, name)
		}
	}
	if len(packages) == 0 {
		return nil
	}
	return h.installPackages(ctx, progress, packages...)
}

func (h *Host) installPackages(ctx context.Context, progress func(string), packages ...string) error {
	names := strings.Join(packages, " ")
	progress(member.StepInstalling + names + " (see journalctl -u muster-packages)")
	if err := h.InstallPackages(ctx, packages); err != nil {
		return fmt.Errorf("cannot install %s: %w; see journalctl -u muster-packages, or run %s", names, err, hostos.ReadDistribution(h.Root).InstallCommand(packages...))
	}
	return nil
}

// installAdvice tells an operator how to install a package, or returns fallback if there is none.
func installAdvice(d hostos.Distribution, name, fallback string) string {
	if name == "" {
		return fallback
	}
	return "run " + d.InstallCommand(name) + " on this server (the agent does this on servers whose user-data sets spec.host.installPackages: true)"
}

// checkHostPorts reports a server on which the portmap CNI plugin would fail. It runs iptables or
// nft only for pods with a hostPort, so a cluster forms without them.
func (h *Host) checkHostPorts() error {
	if h.Cluster.Spec.Network.TunnelPort() == 0 || hostos.HasProgram(h.Root, "iptables") || hostos.HasProgram(h.Root, "nft") {
		return nil
	}
	remedy := "install either program"
	if d := hostos.ReadDistribution(h.Root); d.Manager != "" {
		remedy = "run " + d.InstallCommand(d.ProgramPackage("nft"))
	}
	return fmt.Errorf("neither iptables nor nft is installed, so pods with a hostPort cannot start: %s", remedy)
}
