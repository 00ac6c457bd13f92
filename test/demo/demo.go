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
		return fmt.Errorf("building the servers' image: %w", err)
	}
	if err := rig.Destroy(ctx, o.dir, nil); err != nil {
		return fmt.Errorf("removing the previous demo: %w", err)
	}
	r, err := rig.New(ctx, rig.Options{Name: o.name, Dir: o.dir, Image: rig.Image(image)})
	if err != nil {
		return fmt.Errorf("starting the routers and the metadata service: %w", err)
	}
	data, err := userData(ctx, o)
	if err != nil {
		return err
	}
	if err := addServers(r, o.servers(), data); err != nil {
		return err
	}
	fmt.Printf("\nPowering on %s, each with this user-data.\n", names(r.Servers(), ", "))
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
	ctx, cancel := context.WithTimeoutCause(ctx, 2*time.Minute, errors.New("no Service answers after 2 minutes"))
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
	fmt.Printf("The Service got EXTERNAL-IP %s after %.1f s, and answered after %.1f s: %.0f s after power-on.\n",
		e.Address, e.Assigned.Seconds(), e.Answered.Seconds(), e.First.At().Sub(powerOn).Seconds())
	return "http://" + e.Address.String(), nil
}

// invite says how to look around and how to stop.
func invite(ctx context.Context, r *rig.Rig, o options, web string) error {
	argv, err := r.KubectlCommand()
	if err != nil {
		return err
	}
	kubectl := filepath.Join(o.dir, "kubectl")
	script := "#!/bin/sh\n# kubectl behind the top of rack, through the Elastic IP.\nexec " + strings.Join(argv, " ") + " \"$@\"\n"
	if err := os.WriteFile(kubectl, []byte(script), 0o755); err != nil {
		return fmt.Errorf("writing kubectl's script: %w", err)
	}
	hops, err := r.ToR().NextHops(ctx, netip.PrefixFrom(rig.ElasticIP, 32))
	if err != nil {
		return err
	}
	fmt.Printf("The routers send the API server's address, %s, to %v.\n\n", rig.ElasticIP, hops)
	for _, command := range []string{"get nodes", "get pods -A", "get services"} {
		out, err := r.Kubectl(ctx, strings.Fields(command)...)
		if err != nil {
			return err
		}
		fmt.Printf("$ kubectl %s\n%s\n", command, out)
	}
	page, err := r.ToR().Exec(ctx, "curl", "-s", web)
	if err != nil {
		return err
	}
	fmt.Printf("$ nsenter --net=%s curl -s %s\n%s\n", r.RouterNamespace(), web, page)
	if err := keepPictures(ctx, r, o); err != nil {
		return err
	}
	fmt.Printf(`Look around:
  %s get pods -A
  make shell        a root shell on a control plane, or on NAME=node1: try bootstrap status
  %s, timeline.svg
Break it, and bring it back:
  make disaster
Stop:
  make demo-down
`, kubectl, filepath.Join(o.dir, "report.html"))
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
	fmt.Printf("Journals and consoles are in %s. The servers are still on; make demo-down removes them.\n", logs)
	return nil
}
