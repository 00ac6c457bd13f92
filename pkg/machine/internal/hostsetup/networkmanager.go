package hostsetup

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/mustermetal/muster/pkg/internal/hostos"
)

// NetworkManagerFile keeps NetworkManager away from the interfaces that the cluster manages.
const NetworkManagerFile = "/etc/NetworkManager/conf.d/90-muster.conf"

// NetworkManagerConfigured reports whether NetworkManagerFile is up to date.
func NetworkManagerConfigured(root string) bool {
	return hostos.Read(root, NetworkManagerFile) == networkManagerConfig(root)
}

// networkManagerConfig uses a device section, because another file's unmanaged-devices key would
// replace this file's.
func networkManagerConfig(root string) string {
	names := slices.Clone(hostos.PodInterfaces)
	// lo holds the Elastic IPs, but an operator's own profile for it must keep working.
	if !slices.ContainsFunc(hostos.Glob(root, "/etc/NetworkManager/system-connections/*"), func(profile string) bool {
		return strings.Contains(hostos.Read(root, profile), "\ntype=loopback")
	}) {
		names = append(names, "lo")
	}
	return "# Written by muster: the cluster manages these interfaces.\n[device-muster]\nmatch-device=interface-name:" +
		strings.Join(names, ";interface-name:") + "\nmanaged=0\n"
}

// configureNetworkManager reloads only the configuration, which leaves active connections alone.
func (s Server) configureNetworkManager(ctx context.Context) error {
	if err := s.write(NetworkManagerFile, networkManagerConfig(s.Root)); err != nil {
		return err
	}
	if err := s.run(ctx, nil, "systemctl", "reload", "NetworkManager.service"); err != nil {
		// Without the file, the agent repeats the request.
		return errors.Join(err, os.Remove(filepath.Join(s.Root, NetworkManagerFile)))
	}
	return nil
}
