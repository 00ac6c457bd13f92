package hostsetup

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/mustermetal/muster/pkg/durable"
	"github.com/mustermetal/muster/pkg/internal/hostos"
	"github.com/mustermetal/muster/pkg/layout"
)

// neverStart makes systemd skip a unit. Unlike masking, it does not depend on the unit's name,
// which generators derive from disks, and units that require the skipped unit still start.
const neverStart = `# Written by muster: the kubelet does not start while swap is enabled.
[Unit]
ConditionPathExists=!/
`

// swapServices enable swap without a swap unit.
var swapServices = []string{"zramswap.service", "zram-config.service", "dphys-swapfile.service"}

// disableSwap changes the configuration first, so that an interrupted run is still detected by the
// active swap. Swap files and partitions are kept.
func (s Server) disableSwap(ctx context.Context) error {
	if hostos.InContainer(s.Root) {
		return errors.New("this server is a container, and its swap belongs to the host")
	}
	for _, unit := range swapServices {
		if len(hostos.Glob(s.Root, "/lib/systemd/system/"+unit, "/usr/lib/systemd/system/"+unit, layout.UnitDir+"/"+unit)) > 0 {
			if err := s.write(layout.UnitDir+"/"+unit+".d/90-muster.conf", neverStart); err != nil {
				return err
			}
		}
	}
	if err := s.write(hostos.SwapDropIn, neverStart); err != nil {
		return err
	}
	if err := s.editFstab(); err != nil {
		return err
	}
	if err := s.run(ctx, nil, "systemctl", "daemon-reload"); err != nil {
		return err
	}
	active, err := hostos.ActiveSwap(s.Root)
	for _, path := range active {
		fmt.Fprintln(s.Log, "disabling swap on", path)
		if offErr := s.Swapoff(path); offErr != nil {
			err = errors.Join(err, fmt.Errorf("swapoff %q: %w", path, offErr))
		}
	}
	return err
}

// editFstab comments out the swap entries, which "swapon -a" would otherwise enable. cloud-init
// runs that command.
func (s Server) editFstab() error {
	old := hostos.Read(s.Root, "/etc/fstab")
	edited := hostos.FstabWithoutSwap(old)
	if edited == old {
		return nil
	}
	path, err := filepath.EvalSymlinks(filepath.Join(s.Root, "/etc/fstab"))
	if err != nil {
		return err
	}
	info, err := os.Stat(path)
	if err != nil {
		return err
	}
	fmt.Fprintln(s.Log, "commenting out the swap entries in /etc/fstab")
	return durable.WriteFile(path, []byte(edited), info.Mode().Perm()) // it may contain mount passwords
}
