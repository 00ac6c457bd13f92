package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/mustermetal/muster/test/rig"
	"github.com/mustermetal/muster/test/rig/machine"
	"github.com/mustermetal/muster/test/visit"
)

// moveEndpoint powers off the server that holds the API endpoint on the LAN, and shows what a
// client notices.
func moveEndpoint(ctx context.Context, r *rig.Rig) error {
	ctx, cancel := context.WithTimeoutCause(ctx, 3*time.Minute, errors.New("timed out after 3 minutes; run make workstation and then userdata status"))
	defer cancel()
	former, err := holder(ctx, r)
	if err != nil {
		return err
	}
	client, err := visit.StartAPI(ctx, r, r.BehindRouter().Namespace(), rig.LANEndpoint)
	if err != nil {
		return err
	}
	defer client.Stop()
	if err := client.Await(ctx, 5); err != nil {
		return err
	}
	fmt.Printf("%s (%s) holds the API endpoint %s. A client behind the router sends a request every %v.\n", former.Name, former.MAC, rig.LANEndpoint, visit.Often)
	if err := former.PowerLoss(ctx); err != nil {
		return err
	}
	fmt.Printf("Powered off %s.\n", former.Name)
	if err := client.Await(ctx, 10); err != nil {
		return err
	}
	answers := client.Stop()
	next, err := holder(ctx, r)
	if err != nil {
		return err
	}
	fmt.Printf(`%s (%s) now holds %s. The client had no response for %.1f s, and %d of its %d requests failed.
The cluster is still working. To see where the address moved and why, run make workstation, and then:
  userdata status
  exit
Then run make disaster again to power off a second control plane and restore the cluster.
`, next.Name, next.MAC, rig.LANEndpoint, answers.Outage().Seconds(), len(answers.Failed()), len(answers))
	return nil
}

// holder waits until exactly one server answers ARP requests for the API endpoint.
func holder(ctx context.Context, r *rig.Rig) (s *rig.Server, err error) {
	ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	over := machine.Poll(ctx, "a server holds the API endpoint", func() bool {
		s, err = r.Holder(rig.LANEndpoint)
		return err == nil
	})
	return s, errors.Join(over, err)
}
