package main

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/mustermetal/muster/test/rig"
)

// disaster leaves the demo with one control plane, or powers the others on again. On the LAN, the
// first run powers off only the holder of the API endpoint.
func disaster(ctx context.Context, dir string) error {
	r, err := open(dir)
	if err != nil {
		return err
	}
	planes, _, off := byRole(r)
	lan := r.Network() == rig.LAN && len(planes) > 1
	if lan && len(off) == 0 {
		return moveEndpoint(ctx, r)
	}
	if afterMove := lan && len(off) == 1; len(off) > 0 && !afterMove {
		if err := boot(ctx, off); err != nil {
			return err
		}
		fmt.Printf("Booting %s from their existing disks. To follow the progress, run make workstation and then userdata status --watch.\nExpect errors for about two minutes. Recovery is complete when all servers are ready and no PROBLEM is reported.\n", names(off, " and "))
		return nil
	}
	if len(planes) < 2 {
		return errors.New("this demo has fewer than two control planes; run make demo to start one with three")
	}
	lost := planes[1:]
	for _, s := range lost {
		if err := s.PowerLoss(ctx); err != nil {
			return err
		}
	}
	fmt.Printf(`Powered off %s. The Kubernetes API is unavailable, but the web server is still responding.
To restore the cluster as if these servers were permanently lost, run make workstation, and then:
  userdata status
  userdata run --on %[2]s -- restore
  userdata run --on %[2]s -- restore --confirm-dead %[3]s --yes
  kubectl get nodes
  exit
Then run make disaster again to power them on. They will detect the restore and rejoin the cluster.
`, names(lost, " and "), planes[0].Name, names(append(off, lost...), ","))
	return nil
}

func names(servers []*rig.Server, separator string) string {
	var list []string
	for _, s := range servers {
		list = append(list, s.Name)
	}
	return strings.Join(list, separator)
}
