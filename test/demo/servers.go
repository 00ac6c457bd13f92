package main

import (
	"context"
	"fmt"
	"os"

	"golang.org/x/sync/errgroup"

	"github.com/mustermetal/muster/test/rig"
)

// addServers adds identical servers: they elect the control planes themselves.
func addServers(r *rig.Rig, n int, userData []byte) error {
	o := rig.ServerOptions{UserData: userData, NoPods: true}
	if r.Network() == rig.LAN {
		o.Platform = rig.Static // an office has no metadata service
	}
	for _, o.Name = range serverNames(n) {
		if _, err := r.Add(o); err != nil {
			return err
		}
	}
	return nil
}

func serverNames(n int) (names []string) {
	for i := range n {
		names = append(names, fmt.Sprintf("node%d", i+1))
	}
	return names
}

func boot(ctx context.Context, servers []*rig.Server) error {
	all, ctx := errgroup.WithContext(ctx)
	for _, s := range servers {
		all.Go(func() error { return s.Boot(ctx) })
	}
	return all.Wait()
}

// byRole looks at the servers' disks, which also works while the cluster is down.
func byRole(r *rig.Rig) (controlPlanes, workers, off []*rig.Server) {
	for _, s := range r.Servers() {
		switch _, err := os.Stat(s.HostPath("/etc/kubernetes/admin.conf")); {
		case !s.Running():
			off = append(off, s)
		case err == nil:
			controlPlanes = append(controlPlanes, s)
		default:
			workers = append(workers, s)
		}
	}
	return controlPlanes, workers, off
}

// find returns a server by its name, or by its role: cp1 is the first control plane that
// is running, and w1 the first worker. "any" prefers a control plane.
func find(r *rig.Rig, name string) (*rig.Server, error) {
	controlPlanes, workers, _ := byRole(r)
	if running := append(controlPlanes, workers...); name == "any" && len(running) > 0 {
		return running[0], nil
	}
	for prefix, servers := range map[string][]*rig.Server{"cp": controlPlanes, "w": workers} {
		for i, s := range servers {
			if name == fmt.Sprint(prefix, i+1) {
				return s, nil
			}
		}
	}
	return r.Server(name)
}
