package main

import (
	"bytes"
	"cmp"
	"flag"
	"fmt"
	"io"
	"net"
	"net/netip"
	"os"
	"runtime"
	"slices"
	"strconv"
	"strings"

	"github.com/mustermetal/muster/cmd/userdata/internal/inventory"
	"github.com/mustermetal/muster/cmd/userdata/internal/scaffold"
	"github.com/mustermetal/muster/pkg/cli"
	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/input"
)

// siteFlags declares the flags of init that describe the site. The returned function validates them,
// and reads the files that they name.
func siteFlags(set *flag.FlagSet) func(cli.Streams) (scaffold.Options, error) {
	var o scaffold.Options
	var keyFiles []string
	inventoryFile := set.String("inventory", "", "a CSV `file` with the name, address, MAC address and role of each server")
	set.StringVar(&o.Platform, "platform", "", "the `name` of the servers' metadata source, such as nocloud or ec2 (default: static with --inventory, auto with --vip or --pool, otherwise packet)")
	set.IntVar(&o.Servers, "servers", 0, "the number `N` of servers that will boot with the user-data, including workers (default: from the inventory, or 5)")
	set.IntVar(&o.ControlPlanes, "control-planes", 0, "the number `K` of control planes among those servers (default: from the inventory, or 3; 1 for fewer than 3 servers)")
	set.StringVar(&o.Serve, "serve", "", "the `ADDR:PORT` at which booting servers can reach userdata serve")
	set.StringVar(&o.Endpoint, "endpoint", "", "the `HOST:PORT` of your load balancer for the API server")
	set.Func("vip", "an unused `ADDRESS` in the servers' subnet for the API server, which the control planes share; can be repeated, and the first is the endpoint", func(text string) error {
		a, err := scaffold.ParseVIP(text)
		o.VIPs = append(o.VIPs, a)
		return err
	})
	set.Func("pool", "unused addresses `FIRST-LAST` in the servers' subnet for LoadBalancer Services, or \"nodes\" to use the nodes' own addresses; can be repeated", func(text string) error {
		if strings.EqualFold(text, cluster.ViaNodes) {
			o.NodePool = true
			return nil
		}
		r, err := scaffold.ParseRange(text)
		o.Pool = append(o.Pool, r)
		return err
	})
	set.StringVar(&o.Architecture, "arch", "", "the servers' `architecture`: amd64 or arm64 (default: both in a release build, otherwise this machine's architecture)")
	set.Func("ssh-key", "an SSH public key `file` to authorise on the servers; can be repeated", func(file string) error {
		keyFiles = append(keyFiles, file)
		return nil
	})
	return func(s cli.Streams) (scaffold.Options, error) {
		o.Platform, o.Serve, o.Endpoint = strings.ToLower(o.Platform), hostPort(o.Serve, "http://"), endpointAddress(o.Endpoint)
		o.AgentFrom, o.Architecture = defaultAgent(architecture(o.Architecture))
		err := cmp.Or(
			checkInitValues(set),
			checkChoice("--platform", o.Platform, scaffold.Platforms),
			checkChoice("--arch", o.Architecture, cluster.Spec{}.Architectures()),
			checkReachable(s.Err, "--serve", o.Serve, "10.20.0.5:8080"),
			checkReachable(s.Err, "--endpoint", o.Endpoint, "api.example.net:6443"),
		)
		if err != nil {
			return o, cli.Exit(cli.Usage, err)
		}
		if *inventoryFile != "" {
			list, err := readInventory(*inventoryFile)
			if err != nil {
				return o, err
			}
			for _, warning := range list.Warnings {
				fmt.Fprintf(s.Err, "userdata init: warning: %s\n", warning)
			}
			o.Inventory = list.Servers
		}
		readKeys := input.Shared("all --ssh-key files", input.MaxKey)
		for _, file := range keyFiles {
			data, err := readKeys(file)
			if err != nil {
				return o, cli.Exit(cli.Data, fmt.Errorf("--ssh-key: %w", err))
			}
			keys, err := scaffold.ReadSSHKeys(file, bytes.NewReader(data))
			if err != nil {
				return o, cli.Exit(cli.Data, err)
			}
			o.SSHKeys = append(o.SSHKeys, keys...)
		}
		o.SSHKeys = slices.Compact(slices.Sorted(slices.Values(o.SSHKeys)))
		return o, nil
	}
}

// hostPort removes the scheme and the final slash of a URL. It keeps text that has nothing else.
func hostPort(text, scheme string) string {
	return cmp.Or(strings.TrimSuffix(strings.TrimPrefix(strings.ToLower(strings.TrimSpace(text)), scheme), "/"), text)
}

// endpointAddress adds the API server's port to a host. A URL without a port could also mean 443.
func endpointAddress(text string) string {
	address := hostPort(text, "https://")
	host := strings.Trim(address, "[]")
	if _, err := netip.ParseAddr(host); (err == nil || hostname.MatchString(host)) && !strings.Contains(text, "://") {
		return net.JoinHostPort(host, "6443")
	}
	return address
}

// architecture accepts the names that uname and Docker print.
func architecture(text string) string {
	switch strings.TrimPrefix(strings.ToLower(strings.TrimSpace(text)), "linux/") {
	case "amd64", "x86_64", "x86-64", "x64":
		return "amd64"
	case "arm64", "arm64/v8", "aarch64":
		return "arm64"
	}
	return text
}

// defaultAgent returns the agent's source and architecture. A build from source has an agent only
// for its own architecture.
func defaultAgent(arch string) (from, architecture string) {
	if from = ownAgentFrom(); from == cluster.AgentFromLocal {
		arch = cmp.Or(arch, runtime.GOARCH)
	}
	return from, arch
}

// checkInitValues rejects values that would otherwise select a default, such as an unset shell variable.
func checkInitValues(set *flag.FlagSet) (err error) {
	set.Visit(func(f *flag.Flag) {
		switch f.Name {
		case "servers", "control-planes":
			if n, _ := strconv.Atoi(f.Value.String()); n < 1 || n > 1000 {
				err = fmt.Errorf("--%s must be between 1 and 1000, got %s", f.Name, f.Value)
			}
		case "inventory", "platform", "serve", "endpoint":
			if f.Value.String() == "" {
				err = fmt.Errorf("--%s is empty; specify a value, or omit the flag", f.Name)
			}
		}
	})
	return err
}

func checkChoice(flagName, value string, allowed []string) error {
	if value == "" || slices.Contains(allowed, value) {
		return nil
	}
	return fmt.Errorf("%s: %q is not supported; use one of %s", flagName, value, strings.Join(allowed, ", "))
}

// checkReachable validates an address that servers connect to.
func checkReachable(warnings io.Writer, flagName, value, example string) error {
	if value == "" {
		return nil
	}
	host, _, ok := cluster.Endpoint{Address: value}.HostPort()
	a, err := netip.ParseAddr(host)
	switch {
	case !ok || err != nil && (!hostname.MatchString(host) || strings.Trim(host, "0123456789.") == "") || a.Zone() != "":
		return fmt.Errorf("%s: %q must be an IP address or DNS name with a port, such as %s", flagName, value, example)
	case a.IsUnspecified() || a.IsMulticast():
		return fmt.Errorf("%s: servers cannot connect to %s; use an address that they can reach, such as %s", flagName, host, example)
	case a.IsLoopback() || host == "localhost":
		_, port, _ := net.SplitHostPort(value)
		fmt.Fprintf(warnings, "userdata init: warning: %s: %s is a loopback address, so each server will connect to itself on port %s\n", flagName, host, port)
	}
	return nil
}

func readInventory(path string) (list inventory.Inventory, err error) {
	f, err := os.Open(path)
	if err != nil {
		return list, cli.Exit(cli.Data, fmt.Errorf("--inventory: %w", err))
	}
	defer f.Close()
	if list, err = inventory.Read(path, f); err != nil {
		return list, cli.Exit(cli.Data, err)
	}
	return list, nil
}
