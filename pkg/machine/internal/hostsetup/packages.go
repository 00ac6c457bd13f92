package hostsetup

import (
	"context"
	"errors"
	"slices"

	"github.com/mustermetal/muster/pkg/internal/hostos"
)

// manager describes how to run a package manager unattended.
type manager struct {
	install []string
	// repair runs after a failed installation. Cloud images have stale or no package lists.
	repair [][]string
	env    []string
}

// dnf and yum wait for their lock by default.
var managers = map[string]manager{
	hostos.Apt: {
		install: []string{"apt-get", "install", "-y", "-q", "--no-install-recommends", "--no-remove",
			"-o", "DPkg::Lock::Timeout=300", "-o", "Dpkg::Options::=--force-confold"},
		repair: [][]string{{"dpkg", "--force-confold", "--configure", "--pending"}, {"apt-get", "update", "-q"}},
		// needrestart would restart containerd and the kubelet.
		env: []string{"DEBIAN_FRONTEND=noninteractive", "NEEDRESTART_SUSPEND=1"},
	},
	hostos.DNF: {
		install: []string{"dnf", "install", "-y", "--setopt=install_weak_deps=False"},
		repair:  [][]string{{"dnf", "clean", "expire-cache"}},
	},
	hostos.Yum: {
		install: []string{"yum", "install", "-y"},
		repair:  [][]string{{"yum", "clean", "expire-cache"}},
	},
	hostos.Zypper: {
		install: []string{"zypper", "--non-interactive", "install", "--no-recommends"},
		repair:  [][]string{{"zypper", "--non-interactive", "refresh"}},
		env:     []string{"ZYPP_LOCK_TIMEOUT=300"},
	},
}

func (s Server) install(ctx context.Context, packages, proxyEnv []string) error {
	m, ok := managers[hostos.ReadDistribution(s.Root).Manager]
	if !ok {
		return errors.New("no supported package manager found (apt-get, dnf, yum or zypper)")
	}
	env, install := slices.Concat(m.env, proxyEnv), slices.Concat(m.install, packages)
	if s.run(ctx, env, install...) == nil {
		return nil
	}
	// One unreachable repository fails the refresh, but may not be needed for these packages.
	var repairErr error
	for _, command := range m.repair {
		repairErr = s.run(ctx, env, command...)
	}
	if err := s.run(ctx, env, install...); err != nil {
		return errors.Join(err, repairErr)
	}
	return nil
}
