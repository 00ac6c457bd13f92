package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"

	"github.com/mustermetal/muster/pkg/bake"
	"github.com/mustermetal/muster/pkg/cli"
	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/layout"
	"github.com/mustermetal/muster/pkg/machine"
	"github.com/mustermetal/muster/units"
)

const bakeHelp = `bootstrap bake installs itself, its units and the Kubernetes binaries into the root
file system of a server image, and checks that the image has no server's identity.
It enables nothing and writes no secret: that comes with the user-data. With --user-data
that is baked in too: the image then belongs to one cluster, and contains its secret.

Usage: bootstrap bake --root DIR [--artifacts DIR] [--lock FILE [--from DIR]] [--user-data DIR]
       [--agent FILE] [--prefix DIR] [--clean] [--force]
       bootstrap bake --root DIR --verify [--lock FILE] [--prefix DIR]

Examples:
  bootstrap bake --root /mnt/image --artifacts ./artifacts
  bootstrap bake --root /mnt/image --clean     # and remove what a first boot recreates
  bootstrap bake --root /mnt/image --lock cluster.lock.yaml               # from the mirrors
  bootstrap bake --root /mnt/image --lock cluster.lock.yaml --from mirror # from a directory
  bootstrap bake --root /mnt/image --lock cluster.lock.yaml --verify      # only look
  userdata render --format dir --output-dir tree && bootstrap bake --root /mnt/image --user-data tree

The directory of --artifacts contains kubeadm, kubelet, kubectl, containerd, ctr,
containerd-shim-runc-v2, optionally crictl and runc, and the CNI plugins in cni/, all as
executable binaries.

With --lock, the files that the lock file pins are verified and stored unchanged in
PREFIX/share/muster/artifacts. Servers whose user-data has the same pins install them from
there and need no mirror. Files that are there already are not downloaded again; files that
are no longer pinned are removed. --from reads a directory with the layout of userdata lock
--from. The archive of userdata lock --images is found beside the lock file.

With --verify nothing is written. It lists each identity that remains, and each file that
is missing, damaged or not pinned by the lock file.

Binaries are installed below /usr/local, or below /opt with --prefix, for images whose /usr
is read-only, such as Flatcar's. The user-data must have the same prefix: userdata render
has --prefix too, and uses /opt for ignition by default.

Exit codes: 0 done or nothing to do, 1 failed, 64 wrong command line, 65 the image has a
server's identity and nothing was written, or the lock file is wrong or pins another agent,
or --verify found something.
`

// bakeOptions are the flags of the command.
type bakeOptions struct {
	bake.Options
	prefix, lock, from string
	verify             bool
}

// bakeCommand prints each path that it changed on stdout; a second run says
// that nothing changed.
var bakeCommand = cli.Command{
	Name: "bake", Help: bakeHelp,
	Summary: "install the agent, units and binaries into an image",
	Flags: func(set *flag.FlagSet) cli.Run {
		var o bakeOptions
		set.StringVar(&o.prefix, "prefix", string(layout.Local), "the `directory` to install binaries below: /usr/local or /opt")
		set.StringVar(&o.Root, "root", "", "the `directory` with the image's root file system")
		set.StringVar(&o.Artifacts, "artifacts", "", "the `directory` with kubeadm, kubelet, kubectl, containerd, ... and cni/")
		set.StringVar(&o.lock, "lock", "", "the lock `file` whose artifacts to store in the image, for servers to install")
		set.StringVar(&o.from, "from", "", "read them from this `directory` instead of their URLs; with --lock")
		set.StringVar(&o.UserData, "user-data", "", "the `directory` that userdata render --format dir made, to install and enable")
		set.StringVar(&o.Agent, "agent", "", "the bootstrap `binary` to install (default: this one)")
		set.BoolVar(&o.Clean, "clean", false, "remove the identity that a server recreates at its first boot")
		set.BoolVar(&o.Force, "force", false, "bake even if the image has a server's identity")
		set.BoolVar(&o.verify, "verify", false, "write nothing; compare the image with the lock file, and look for identities")
		return o.run
	},
}

func (o *bakeOptions) run(ctx context.Context, s cli.Streams, _ []string) error {
	if o.Root == "" {
		return cli.Wrong(errors.New("--root DIR is missing: the directory where the image's root file system is mounted"))
	}
	if o.Prefix = layout.Prefix(o.prefix); !slices.Contains(layout.Prefixes, o.Prefix) {
		return cli.Wrong(fmt.Errorf("--prefix %q: expected one of %v", o.prefix, layout.Prefixes))
	}
	var pins []cluster.Pin
	if o.lock != "" {
		var err error
		if pins, err = readLock(o.lock); err != nil {
			return err
		}
	}
	if o.verify {
		return o.runVerify(ctx, s.Out, pins)
	}
	o.Units = units.For(o.Prefix.Move)
	if o.Agent == "" {
		own, err := os.Executable()
		if err != nil {
			return fmt.Errorf("finding the binary to install: %w; name it with --agent FILE", err)
		}
		o.Agent = own
	}
	if o.from != "" && o.lock == "" {
		return cli.Wrong(errors.New("--from DIR has the artifacts of a lock file: add --lock FILE"))
	}
	if o.lock != "" {
		o.Pinned = machine.Pinned{Pins: pins, Agent: o.Agent, From: o.from, Beside: filepath.Dir(o.lock), Log: quietLog(s.Err)}.Fetch
	}
	report, err := bake.Bake(ctx, o.Options)
	printBake(s.Out, s.Err, report, err == nil)
	var left *bake.IdentityError
	switch {
	case errors.As(err, &left):
		return cli.Exit(cli.Data, err)
	case errors.Is(err, os.ErrPermission) && os.Geteuid() != 0:
		return cli.Exit(cli.Permission, fmt.Errorf("%w; run it as root", err))
	}
	return err
}

func (o *bakeOptions) runVerify(ctx context.Context, stdout io.Writer, pins []cluster.Pin) error {
	if o.Clean || o.Force || o.Artifacts+o.UserData+o.Agent+o.from != "" {
		return cli.Wrong(errors.New("--verify writes nothing, so it goes with --root, --lock and --prefix alone"))
	}
	findings, err := bake.Verify(ctx, o.Root, o.Prefix, pins)
	if err != nil {
		return err
	}
	for _, f := range findings {
		fmt.Fprintln(stdout, f)
	}
	if len(findings) > 0 {
		return cli.Exit(cli.Data, fmt.Errorf("%s is not fit to boot servers from, for the reasons above", o.Root))
	}
	if pins != nil {
		fmt.Fprintf(stdout, "the image has all that %s pins\n", o.lock)
	} else {
		fmt.Fprintln(stdout, "its programs are not compared; that needs --lock")
	}
	if _, err := os.Lstat(filepath.Join(o.Root, layout.ClusterFile)); err == nil {
		fmt.Fprintf(stdout, "it has the user-data of a cluster, with the secret: %s\n", layout.ClusterFile)
	}
	_, err = fmt.Fprintln(stdout, "the image has no server's identity")
	return err
}

// readLock reads a lock file; what is wrong with it is said as userdata check does.
func readLock(path string) ([]cluster.Pin, error) {
	data, err := os.ReadFile(path)
	if err != nil {
		return nil, cli.Exit(cli.Data, fmt.Errorf("the lock file: %w; userdata lock writes it", err))
	}
	lock, problems := cluster.ParseLock(path, data)
	if err := cluster.Err(problems); err != nil {
		return nil, cli.Exit(cli.Data, err)
	}
	// Images are pulled, or brought by an archive.
	return slices.DeleteFunc(lock.Artifacts, func(p cluster.Pin) bool { _, pulled := p.Image(); return pulled }), nil
}

func printBake(stdout, stderr io.Writer, r bake.Report, done bool) {
	for _, path := range r.Removed {
		fmt.Fprintln(stdout, "removed", path)
	}
	for _, path := range r.Changed {
		fmt.Fprintln(stdout, "laid", path)
	}
	if !done {
		return
	}
	for _, f := range r.Findings {
		fmt.Fprintln(stderr, "warning: the image has a server's identity:", f)
	}
	for _, note := range r.Notes {
		fmt.Fprintln(stderr, note)
	}
	if len(r.Removed)+len(r.Changed) == 0 {
		fmt.Fprintln(stdout, "nothing changed")
	}
}
