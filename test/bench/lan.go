package main

import (
	"context"
	"fmt"
	"net/netip"
	"strings"

	"github.com/mustermetal/muster/test/rig"
)

// lan forms one cluster on the LAN, and measures the servers that hold an address while they are
// idle. The script has no shared address there, so formation times are not compared.
func (b *bench) lan(ctx context.Context) (results []result, err error) {
	_, err = b.cluster(ctx, contender{name: "agents", network: rig.LAN, image: rig.Image(b.image), timeout: patience, add: func(ctx context.Context, r *rig.Rig) error {
		_, err := r.AddCluster(ctx, b.userdata, b.spec())
		return err
	}, after: func(ctx context.Context, r *rig.Rig, _ formed) error {
		if results, err = b.usage(ctx, r); err != nil {
			return err
		}
		served, err := served(ctx, r)
		results = append(results, served...)
		return err
	}})
	return results, err
}

// busiest returns the control plane and the worker to measure. On the LAN, these are the holders
// of the endpoint and of the Service, because only holders send beats.
func busiest(r *rig.Rig) (controlPlane, worker string, err error) {
	if r.Network() != rig.LAN {
		return "cp1", "w1", nil
	}
	var names []string
	for _, a := range []netip.Addr{rig.LANEndpoint, firstAddress(r)} {
		s, err := r.Holder(a)
		if err != nil {
			return "", "", err
		}
		names = append(names, s.Name)
	}
	return names[0], names[1], nil
}

// showProcesses prints the commands that take counts, so that a missing one is noticed.
func showProcesses(ctx context.Context, r *rig.Rig, server string) error {
	s, err := r.Server(server)
	if err != nil {
		return err
	}
	out, err := s.Exec(ctx, "sh", "-c", `ps -C bootstrap -o args= | cut -d' ' -f2 | sort`)
	if err == nil {
		fmt.Printf("measuring on %s: bootstrap %s\n", server, strings.Join(strings.Fields(out), ", "))
	}
	return err
}
