package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"slices"

	"github.com/mustermetal/muster/pkg/cli"
	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/device"
	"github.com/mustermetal/muster/pkg/ipc"
	"github.com/mustermetal/muster/pkg/layout"
	"github.com/mustermetal/muster/pkg/machine"
	"github.com/mustermetal/muster/pkg/plan"
	"github.com/mustermetal/muster/pkg/speakers"
)

// netCommand has commands of its own.
var netCommand = cli.Command{
	Name: "net", Summary: "show or reset addresses and routes; configure other BGP speakers",
	Group: &cli.Program{
		Name: "bootstrap net", Width: 10,
		Commands: []cli.Command{netStatusCommand, netPlanCommand, netFirewallCommand, netResetCommand, netRoutesCommand, netRenderCommand},
		Intro:    "bootstrap net shows and resets this server's addresses and routes, and configures other\nBGP speakers.\n\nUsage: bootstrap net COMMAND [flags]\n\n",
		End: `
Examples:
  bootstrap net status                    # show this server's Elastic IPs, routes and BGP sessions
  bootstrap net render                    # print configuration for MetalLB, Calico or Cilium

Exit codes: 0 success, 64 usage error. Run bootstrap net COMMAND --help for more information.
`,
	},
}

const netRenderHelp = `bootstrap net render prints the Kubernetes objects that configure the speaker selected in
spec.network.bgp.services (MetalLB, Calico or Cilium, which you install yourself). The speaker
then announces addresses from spec.network.loadBalancer.pools to the routers listed in this
server's metadata. See docs/network.md for details.

If all servers share the same routers, the objects apply to all nodes. If each server has its
own routers, such as the gateway of its /31, the objects apply only to this node. In that case,
run the command on every server that announces Services and apply each result. With the static
platform, the cluster file describes all servers, so one run is enough.

With --kube-vip, the command instead prints a static pod with which kube-vip holds an endpoint
with via: link, for use after you remove muster. Save the output on each control plane. Stop
muster and muster-link on all of them, then move each file to /etc/kubernetes/manifests. The
endpoint is unreachable until the first pod has started. The pod does not serve Services.

Usage: bootstrap net render [--with-secrets]
       bootstrap net render --kube-vip

Examples:
  bootstrap net render                    # omit Secrets
  bootstrap net render --with-secrets | kubectl --kubeconfig /etc/kubernetes/admin.conf apply --server-side -f -
  bootstrap net render --kube-vip > /root/kube-vip.yaml

Exit codes: 0 success, 64 usage error, 65 invalid stored metadata, 69 no metadata stored yet,
77 not root, 78 invalid or unsuitable cluster file or metadata.
`

var netRenderCommand = cli.Command{
	Name: "render", Help: netRenderHelp,
	Summary: "print configuration for MetalLB, Calico, Cilium or kube-vip",
	Flags: func(set *flag.FlagSet) cli.Run {
		config := set.String("config", layout.ClusterFile, "this server's cluster `file`")
		stored := set.String("device", layout.Device, "the metadata `file` stored by the agent")
		secrets := set.Bool("with-secrets", false, "include the Secrets that contain BGP passwords")
		kubeVIP := set.Bool("kube-vip", false, "print kube-vip's static pod for an endpoint with via: link")
		return func(_ context.Context, s cli.Streams, _ []string) error {
			c, err := readEffective(*config)
			if err != nil {
				return err
			}
			if *kubeVIP {
				return renderKubeVIP(s.Out, c.Spec)
			}
			servers, err := describedServers(c, *stored)
			if err != nil {
				return err
			}
			documents, err := speakers.Services(c.Spec, servers)
			if err != nil {
				return cli.Exit(cli.Config, err)
			}
			all := len(documents)
			if !*secrets {
				documents = slices.DeleteFunc(documents, func(d speakers.Document) bool { return d.Secret })
			}
			out, err := speakers.Marshal(documents)
			if err != nil {
				return err
			}
			if n := all - len(documents); n > 0 {
				fmt.Fprintf(s.Err, "bootstrap net render: omitted %s with BGP passwords; add --with-secrets to include them\n", plural(n, "Secret"))
			}
			if own := func(d speakers.Document) bool { return d.Node != "" }; len(servers) == 1 && slices.ContainsFunc(documents, own) {
				fmt.Fprintf(s.Err, "bootstrap net render: the BGP peers in this output apply only to node %s; run this command on every server that announces Services\n", servers[0].Node)
			}
			_, err = s.Out.Write(out)
			return err
		}
	},
}

func renderKubeVIP(w io.Writer, spec cluster.Spec) error {
	pod, err := speakers.KubeVIPARP(spec, machine.InterfaceOnSubnet)
	if err != nil {
		return cli.Exit(cli.Config, err)
	}
	out, err := speakers.Marshal([]speakers.Document{pod})
	if err == nil {
		_, err = w.Write(out)
	}
	return err
}

// describedServers are the servers whose metadata is at hand: all that the cluster
// file describes, else this one.
func describedServers(c cluster.Cluster, stored string) ([]speakers.Server, error) {
	var devices []device.Device
	if c.Spec.Platform == cluster.PlatformStatic {
		devices = plan.DescribedDevices(c.Spec)
	}
	if len(devices) == 0 {
		d, err := storedDevice(stored)
		if err != nil {
			return nil, err
		}
		devices = append(devices, d)
	}
	var servers []speakers.Server
	for _, d := range devices {
		node, err := device.NodeName(d.Hostname)
		if err != nil {
			return nil, cli.Exit(cli.Config, err)
		}
		servers = append(servers, speakers.Server{Node: node, Device: d})
	}
	return servers, nil
}

const netRoutesHelp = `bootstrap net routes adds the routes to the top-of-rack routers, using the stored metadata.
muster-routes.service runs it at boot, before the kubelet starts. After that, the agent
maintains the routes. The command does not change addresses on lo. With network.nodeAddress:
public, it also installs the firewall if that is missing.

Usage: bootstrap net routes

Examples:
  systemctl status muster-routes         # show the result for the current boot
  bootstrap net routes                   # add the routes manually

Exit codes: 0 success, 1 the routes could not be added within 10 s, 64 usage error, 65 invalid
stored metadata, 69 no metadata stored yet, 77 not root.
`

var netRoutesCommand = cli.Command{
	Name: "routes", Help: netRoutesHelp, Root: changesNetwork,
	Summary: "add routes to the top-of-rack routers (muster-routes.service)",
	Flags: func(set *flag.FlagSet) cli.Run {
		stored := set.String("device", layout.Device, "the metadata `file` stored by the agent")
		state := set.String("state", layout.NetworkState, "the `file` that lists muster's IPv6 addresses")
		return func(ctx context.Context, s cli.Streams, _ []string) error {
			d, err := storedDevice(*stored)
			if err != nil {
				return err
			}
			// The firewall goes first, because the routes can take 10 s.
			return errors.Join(restoreFirewall(ctx, d), machine.LayRoutes(ctx, *state, plan.ToRRoutes(d), newLog(s.Err, false)))
		}
	},
}

const netResetHelp = `bootstrap net reset removes muster's addresses, routes and firewall from this server. It first
withdraws the Elastic IPs by stopping the speaker or removing muster's kube-vip pod. It then
removes the Elastic IPs from lo and closes the connections that use them. Finally, it deletes the
routes to the top-of-rack routers and the nftables table inet muster. Configuration added by
other software is kept.

The command is refused while the agent is running, because the agent would undo the changes.

Without --yes, this is a dry run.

Usage: bootstrap net reset [--yes] [--while-agent-runs]

Examples:
  bootstrap net reset                    # show what would be removed
  systemctl stop muster && bootstrap net reset --yes

Exit codes: 0 success, 1 failed (retry), 64 usage error, 77 not root, or the agent is running.
`

// netReset is one run of the command.
type netReset struct {
	machine.NetworkReset
	agent      string // its socket
	yes, force bool
}

var netResetCommand = cli.Command{
	Name: "reset", Help: netResetHelp, Root: changesNetwork,
	Summary: "withdraw and remove muster's addresses and routes",
	Flags: func(set *flag.FlagSet) cli.Run {
		r := netReset{NetworkReset: machine.NewNetworkReset()}
		set.StringVar(&r.State, "state", r.State, "the `file` that lists muster's IPv6 addresses")
		set.StringVar(&r.agent, "socket", layout.Socket, "the `path` of the agent's socket")
		set.StringVar(&r.Speaker, "speaker", r.Speaker, "the `path` of the speaker's socket")
		set.BoolVar(&r.yes, "yes", false, yesUsage)
		set.BoolVar(&r.force, "while-agent-runs", false, "proceed even if the agent is running and will undo the changes")
		return func(ctx context.Context, s cli.Streams, _ []string) error {
			return r.run(ctx, s.Out, s.Err)
		}
	},
}

func (r netReset) run(ctx context.Context, stdout, stderr io.Writer) error {
	if !r.force && ipc.Answers(ctx, r.agent) {
		return cli.Exit(cli.Permission, errors.New("the agent is running and would undo the changes within a second: run systemctl stop muster first, or add --while-agent-runs"))
	}
	found, err := r.Look(ctx, quietLog(stderr))
	warnForeign(stderr, found)
	if err != nil {
		return err
	}
	lines := found.Lines()
	for _, line := range lines {
		fmt.Fprintln(stdout, line)
	}
	switch {
	case len(lines) == 0:
		fmt.Fprintln(stdout, "Nothing to remove.")
		return nil
	case !r.yes:
		fmt.Fprintln(stdout, dryRun)
		return nil
	}
	if err := found.Remove(ctx); err != nil {
		return err
	}
	fmt.Fprintln(stdout, "Done.")
	return nil
}

// warnForeign tells of a kube-vip that stays.
func warnForeign(stderr io.Writer, found machine.NetworkRemains) {
	if found.Foreign != "" {
		fmt.Fprintf(stderr, "bootstrap net reset: %s is not managed by muster; kube-vip may keep announcing until you remove it\n", found.Foreign)
	}
}
