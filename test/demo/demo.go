package main

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/mustermetal/muster/images"
	"github.com/mustermetal/muster/test/rig"
	"github.com/mustermetal/muster/test/visit"
)

// demo builds the image, renders user-data, boots the servers and shows the result.
func demo(ctx context.Context, o options) error {
	image, err := images.Ensure(ctx, images.Options{Cache: o.cache, Agent: o.agent, Log: os.Stderr})
	if err != nil {
		return fmt.Errorf("building the server image: %w", err)
	}
	if err := rig.Destroy(ctx, o.dir, nil); err != nil {
		return fmt.Errorf("removing the previous demo: %w", err)
	}
	r, err := rig.New(ctx, rig.Options{Name: o.name, Dir: o.dir, Image: rig.Image(image), Network: o.network})
	if err != nil {
		return fmt.Errorf("starting the network: %w", err)
	}
	if _, err := r.AddWorkstation(ctx, o.userdata); err != nil {
		return err
	}
	data, err := userData(ctx, o)
	if err != nil {
		return err
	}
	if err := addServers(r, o.servers(), data); err != nil {
		return err
	}
	fmt.Printf("\nPowering on %s, all with the same user-data.\n", names(r.Servers(), ", "))
	powerOn := time.Now()
	if err := boot(ctx, r.Servers()); err != nil {
		return err
	}
	if err := watch(ctx, r, o, powerOn); err != nil {
		return errors.Join(err, explain(context.WithoutCancel(ctx), r, o))
	}
	fmt.Println("\nStarting a web server behind a Service of type LoadBalancer.")
	web, err := serve(ctx, r, powerOn)
	if err != nil {
		return errors.Join(err, explain(context.WithoutCancel(ctx), r, o))
	}
	return invite(ctx, r, o, web)
}

// serve runs a web server behind a Service, says how soon it answered, and returns its
// address.
func serve(ctx context.Context, r *rig.Rig, powerOn time.Time) (string, error) {
	ctx, cancel := context.WithTimeoutCause(ctx, 2*time.Minute, errors.New("the Service did not respond within 2 minutes"))
	defer cancel()
	// A node is Ready a moment before its flannel pod is.
	if _, err := r.Kubectl(ctx, "rollout", "status", "--namespace=kube-flannel", "daemonset/kube-flannel-ds", "--request-timeout=0"); err != nil {
		return "", err
	}
	if err := (visit.Web{}).Run(ctx, r); err != nil {
		return "", err
	}
	e, err := visit.Service{Name: "web"}.Expose(ctx, r)
	if err != nil {
		return "", err
	}
	fmt.Printf("The Service was assigned EXTERNAL-IP %s after %.1f s and responded after %.1f s (%.0f s after power-on).\n",
		e.Address, e.Assigned.Seconds(), e.Answered.Seconds(), e.First.At().Sub(powerOn).Seconds())
	return "http://" + e.Address.String(), nil
}

// showEndpoint says which servers receive the traffic for the API endpoint.
func showEndpoint(ctx context.Context, r *rig.Rig) error {
	if r.Network() == rig.LAN {
		s, err := holder(ctx, r)
		if err == nil {
			fmt.Printf("%s (%s) holds the API endpoint %s.\n\n", s.Name, s.MAC, rig.LANEndpoint)
		}
		return err
	}
	hops, err := r.ToR().NextHops(ctx, netip.PrefixFrom(rig.ElasticIP, 32))
	if err != nil {
		return err
	}
	fmt.Printf("The routers forward traffic for the API endpoint %s to %v.\n\n", rig.ElasticIP, hops)
	return nil
}

// invite says how to look around and how to stop.
func invite(ctx context.Context, r *rig.Rig, o options, web string) error {
	if err := showEndpoint(ctx, r); err != nil {
		return err
	}
	fmt.Print("Operating the cluster over SSH, from a workstation behind the routers.\n\n")
	for _, command := range []string{"userdata wait", "userdata kubeconfig", "kubectl get nodes", "kubectl get pods -A", "kubectl get services", "curl -s " + web, "userdata status"} {
		if err := operate(ctx, r, command); err != nil {
			return err
		}
	}
	if err := keepPictures(ctx, r, o); err != nil {
		return err
	}
	disaster := "Simulate a control plane failure and restore the cluster"
	if r.Network() == rig.LAN {
		disaster = "Power off the holder of the API endpoint and watch the address move"
	}
	fmt.Printf(`Open a shell on the workstation (make shell opens one on a server):
  make workstation
Explore the cluster from that shell, and leave it with exit:
  kubectl auth whoami
  userdata status
  userdata run -- peers
  userdata apply    # after you edit cluster.yaml
View the report and the timeline:
  %s, timeline.svg
%s:
  make disaster
Stop the demo:
  make demo-down
`, filepath.Join(o.dir, "report.html"), disaster)
	return nil
}

// operate runs a command on the workstation, and prints it with its output.
func operate(ctx context.Context, r *rig.Rig, command string) error {
	ctx, cancel := context.WithTimeout(ctx, 3*time.Minute)
	defer cancel()
	fmt.Println("$", command)
	cmd := r.Workstation().Command(ctx, strings.Fields(command)...)
	cmd.Stdout, cmd.Stderr = os.Stdout, os.Stdout
	if err := cmd.Run(); err != nil {
		return fmt.Errorf("%s: %w; to investigate, run make workstation or make shell", command, err)
	}
	fmt.Println()
	return nil
}

// keepPictures writes the timeline and the report beside the servers.
func keepPictures(ctx context.Context, r *rig.Rig, o options) error {
	s, err := find(r, "cp1")
	if err != nil {
		return err
	}
	for file, command := range map[string]string{"timeline.svg": "timeline formation --svg", "report.html": "report"} {
		out, err := s.Exec(ctx, strings.Fields("bootstrap "+command)...)
		if err != nil {
			return err
		}
		if err := os.WriteFile(filepath.Join(o.dir, file), []byte(out), 0o644); err != nil {
			return err
		}
	}
	return nil
}

// explain says what each server waits for, and keeps their logs.
func explain(ctx context.Context, r *rig.Rig, o options) error {
	// Not longer than a person who has just been told of the failure will wait.
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	fmt.Print("\n", look(ctx, r).table())
	logs := o.dir + "-logs"
	if err := r.CollectLogs(ctx, logs); err != nil {
		return err
	}
	fmt.Printf("Journals and console logs are in %s. The servers are still running; to remove them, run make demo-down.\n", logs)
	return nil
}
