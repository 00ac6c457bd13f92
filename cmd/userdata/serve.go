package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"net"
	"net/netip"
	"os"
	"os/signal"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/mustermetal/muster/cmd/userdata/internal/seed"
	"github.com/mustermetal/muster/cmd/userdata/internal/serve"
	"github.com/mustermetal/muster/pkg/cli"
	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/userdata"
)

var serveCommand = cli.Command{
	Name: "serve", Args: "[-f FILE] [--listen ADDR:PORT] [--from DIR] [--with FILE] [--join --ca HASH] [-o text|json] [...]", Words: cli.Any,
	Summary: "serve the agent, artifacts and NoCloud seeds to booting servers",
	Help: `Runs a web server for the first boot, and logs each request. It serves the agent, the
artifacts in the lock file, the archives from userdata lock --images, and cloud-init
NoCloud seeds: one for each server in spec.static, and one that all servers can share.
Stop it with Ctrl-C when the cluster has formed. Running servers do not need it. If it
is the only source of the agent, start it again to add servers or upgrade the agent.

For each seed, the command prints a value to use as a kernel argument or as the SMBIOS
serial number. Seeds contain the secret and are sent unencrypted, so keep their URLs
private and use a network that you trust. The URLs stay the same when you restart the
command, unless the secret changes or --for creates an invitation.

The command listens on a single address. The default is the first http mirror in
spec.artifacts.mirrors whose IP address belongs to this machine.

Files are served from the cache that userdata lock populates. Missing files are
downloaded once, or read from --from. Only files that match their sha256 are served.

Examples:
  userdata serve
  userdata serve --listen 10.20.0.5:8080 --with site.yaml
  userdata serve --from mirror                     # without Internet access
  userdata serve --join --ca sha256:HEX            # for servers that join later
  userdata serve -o json | jq -r 'select(.event == "seed").argument'

Exit codes: 0 stopped by SIGINT or SIGTERM, 1 the address is unavailable or a file cannot
be read, 64 usage error, 65 the cluster file, lock file, secret or --with file is invalid
or missing.
`,
	Flags: func(set *flag.FlagSet) cli.Run {
		r := renderFlags{format: string(userdata.CloudConfig), limit: noCloudLimit, seed: true}
		file := r.commonFlags(set)
		listen := set.String("listen", "", "the IP `address` or DNS name, and the port, to listen on (default: from spec.artifacts.mirrors)")
		set.String("o", "text", "the output `format`: text, or json for one object per line")
		return func(ctx context.Context, s cli.Streams, names []string) (err error) {
			if r.file, err = file(names); err != nil {
				return err
			}
			if err := r.check(); err != nil {
				return err
			}
			ctx, stop := signal.NotifyContext(ctx, syscall.SIGTERM)
			defer stop()
			return runServe(ctx, s, r, strings.ToLower(*listen))
		}
	},
}

// lookUpHost resolves a host name. Tests replace it.
var lookUpHost = net.DefaultResolver.LookupNetIP

// resolveListen replaces the name in NAME:PORT with its address, and returns other values unchanged.
func resolveListen(ctx context.Context, given string) (string, error) {
	host, port, _ := net.SplitHostPort(given)
	if !hostname.MatchString(host) || strings.Trim(host, "0123456789.") == "" {
		return given, nil
	}
	addresses, err := lookUpHost(ctx, "ip", host)
	if err != nil {
		return "", err
	}
	for _, a := range addresses {
		// Debian maps a machine's own name to 127.0.1.1.
		if a = a.Unmap(); a.IsGlobalUnicast() || a.IsLoopback() && host == "localhost" {
			return net.JoinHostPort(a.String(), port), nil
		}
	}
	return "", fmt.Errorf("%s has no address that servers can reach, only %v", host, addresses)
}

// listenAddress returns the address in --listen, or else the first mirror on this machine.
func listenAddress(ctx context.Context, given string, spec cluster.Spec) (netip.AddrPort, error) {
	if given != "" {
		address, err := resolveListen(ctx, given)
		if err != nil {
			return netip.AddrPort{}, fmt.Errorf("--listen %q: %w; specify an IP address of this machine instead", given, err)
		}
		a, err := netip.ParseAddrPort(address)
		ip := a.Addr().Unmap()
		switch {
		case err != nil || ip.Zone() != "" || ip.IsMulticast():
			return a, cli.Exit(cli.Usage, fmt.Errorf("--listen %q: expected an IP address of this machine and a port, such as 10.20.0.5:8080", given))
		case ip.IsUnspecified():
			return a, cli.Exit(cli.Usage, fmt.Errorf("--listen %q would expose the secret on every network: use this machine's address on the servers' network, such as 10.20.0.5:8080", given))
		}
		return netip.AddrPortFrom(ip, a.Port()), nil
	}
	own, err := net.InterfaceAddrs()
	if err != nil {
		return netip.AddrPort{}, fmt.Errorf("listing this machine's addresses: %w; specify one with --listen", err)
	}
	for _, mirror := range spec.Artifacts.Mirrors {
		a := serve.Address(mirror)
		if a.Addr().IsLoopback() || slices.ContainsFunc(own, func(o net.Addr) bool {
			p, err := netip.ParsePrefix(o.String())
			return err == nil && p.Addr() == a.Addr()
		}) {
			return a, nil
		}
	}
	return netip.AddrPort{}, cli.Exit(cli.Usage, errors.New("no http mirror in spec.artifacts.mirrors has an IP address of this machine: specify the address that servers can reach with --listen ADDR:PORT"))
}

func runServe(ctx context.Context, s cli.Streams, r renderFlags, listen string) error {
	c, err := r.load(ctx, s)
	if err != nil {
		return err
	}
	self, err := listenAddress(ctx, listen, c.Spec)
	if err != nil {
		return err
	}
	store, err := r.store(s)
	if err != nil {
		return err
	}
	l, err := new(net.ListenConfig).Listen(ctx, "tcp", self.String())
	if err != nil {
		return fmt.Errorf("%w; use --listen with an address of this machine and a free port", err)
	}
	defer l.Close()
	self = netip.AddrPortFrom(self.Addr(), l.Addr().(*net.TCPAddr).AddrPort().Port())
	store.Self = self
	out := &serveOutput{Streams: s}
	server := &serve.Server{Files: serve.Catalog(c), Store: store, Token: serve.Token(c), Log: out.request}
	preferring := serve.Prefer(c, self)
	warnOfImage(s.Err, preferring, r.format)
	for _, one := range append(staticServers(c), userdata.Server{}) {
		made, err := r.newSeed(preferring, one)
		if err != nil {
			return err
		}
		server.Seeds = append(server.Seeds, made)
	}
	if len(server.Seeds) == 1 && needHostnames(c.Spec) {
		fmt.Fprintln(s.Err, "warning: the shared seed has no hostname, so servers claim the same node name unless DHCP names them: append ;h=HOSTNAME to each server's argument, or list the servers in spec.static")
	}
	r.noteNetwork(s.Err, server.Seeds)
	out.listening("http://"+self.String(), server)

	ctx, cancel := context.WithCancel(ctx)
	var preparing sync.WaitGroup
	defer preparing.Wait()
	defer cancel()
	preparing.Go(func() {
		if failures := server.Prepare(ctx); ctx.Err() == nil {
			out.prepared(len(server.Files), failures)
		}
	})
	return server.Serve(ctx, l)
}

// store returns the store of pinned files, which also looks next to this program for the agent and
// next to the lock file for image archives.
func (r renderFlags) store(s cli.Streams) (*serve.Store, error) {
	if info, err := os.Stat(r.from); r.from != "" && (err != nil || !info.IsDir()) {
		return nil, cli.Exit(cli.Usage, fmt.Errorf("--from %q is not a directory", r.from))
	}
	cache, err := downloadCache()
	return &serve.Store{Cache: cache, From: r.from, Progress: s.Err, Local: r.localPaths}, err
}

// serveOutput prints the events of userdata serve, as text or as JSON lines.
type serveOutput struct {
	cli.Streams
	mu sync.Mutex
}

type serveEvent struct {
	Time  time.Time `json:"time"`
	Event string    `json:"event"`
}

func newEvent(name string) serveEvent { return serveEvent{time.Now().UTC(), name} }

func (o *serveOutput) print(event any, format string, args ...any) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.JSON {
		_ = json.NewEncoder(o.Out).Encode(event) // servers are still served if the output is closed
		return
	}
	fmt.Fprintf(o.Out, format+"\n", args...)
}

func (o *serveOutput) listening(base string, server *serve.Server) {
	o.print(struct {
		serveEvent
		URL string `json:"url"`
	}{newEvent("listening"), base}, "Listening on %s. Press Ctrl-C to stop.\nBoot each server with its value below as a kernel argument (quoted in GRUB) or as the SMBIOS serial number:", base)
	const shared = "(any server)"
	width := len(shared)
	for _, one := range server.Seeds {
		width = max(width, len(one.Server))
	}
	for _, one := range server.Seeds {
		url := base + server.SeedPath(one)
		o.print(struct {
			serveEvent
			Server   string `json:"server,omitempty"`
			URL      string `json:"url"`
			Argument string `json:"argument"`
		}{newEvent("seed"), one.Server, url, seed.Argument(url)}, "  %-*s  %s", width, cmp.Or(one.Server, shared), seed.Argument(url))
	}
}

func (o *serveOutput) prepared(files int, failures []error) {
	for _, err := range failures {
		fmt.Fprintf(o.Err, "warning: %v. Servers will try their other URLs; %s\n", err, unavailableRemedy)
	}
	o.print(struct {
		serveEvent
		Files       int `json:"files"`
		Unavailable int `json:"unavailable"`
	}{newEvent("ready"), files, len(failures)}, "Verified %d of %s.", files-len(failures), count(files, "file"))
}

func (o *serveOutput) request(r serve.Request) {
	client, failure := r.Client.String(), ""
	if r.Server != "" {
		client = r.Server + " (" + client + ")"
	}
	if r.Error != "" {
		failure = ": " + cluster.Visible(r.Error)
	}
	o.print(struct {
		serveEvent
		serve.Request
	}{newEvent("request"), r}, "%s %s %s %q %d, %d bytes%s", time.Now().Format(time.TimeOnly), client, r.Method, r.Path, r.Status, r.Bytes, failure)
}
