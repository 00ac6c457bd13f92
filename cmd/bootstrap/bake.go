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
	"github.com/mustermetal/muster/pkg/input"
	"github.com/mustermetal/muster/pkg/layout"
	"github.com/mustermetal/muster/pkg/machine"
	"github.com/mustermetal/muster/units"
)

const bakeHelp = `bootstrap bake installs the agent, its systemd units and the Kubernetes binaries into the root
file system of a server image, and checks that the image contains no server identity (files that
must be unique to each server, such as a machine ID). The command does not enable any unit or
write any secret; the user-data does that at boot. With --user-data, the user-data is installed
too, so the image contains the cluster secret and can be used for only that cluster.

Usage: bootstrap bake --root DIR [--artifacts DIR] [--lock FILE [--from DIR]] [--user-data DIR]
       [--agent FILE] [--prefix DIR] [--clean] [--force]
       bootstrap bake --root DIR --verify [--lock FILE] [--prefix DIR]

Examples:
  bootstrap bake --root /mnt/image --artifacts ./artifacts
  bootstrap bake --root /mnt/image --clean     # also remove files that the first boot recreates
  bootstrap bake --root /mnt/image --lock cluster.lock.yaml               # download from mirrors
  bootstrap bake --root /mnt/image --lock cluster.lock.yaml --from mirror # copy from a directory
  bootstrap bake --root /mnt/image --lock cluster.lock.yaml --verify      # verify only
  userdata render --format dir --output-dir tree && bootstrap bake --root /mnt/image --user-data tree

The --artifacts directory must contain these executables: kubeadm, kubelet, kubectl, containerd,
ctr, containerd-shim-runc-v2, and the CNI plugins in cni/. crictl and runc are optional.

With --lock, the files pinned in the lock file are verified and stored unchanged in
PREFIX/share/muster/artifacts. Servers whose user-data pins the same files install them from
there and need no mirror. Existing files are not downloaded again, and files that are no longer
pinned are removed. --from expects the same directory layout as userdata lock --from.
The archive from userdata lock --images must be in the same directory as the lock file.

--verify writes nothing. It lists any remaining server identity, and each file that is missing,
corrupt or not pinned in the lock file.

Binaries are installed under /usr/local. For images with a read-only /usr, such as Flatcar, use
--prefix /opt. The user-data must use the same prefix: userdata render also has a --prefix
flag, which defaults to /opt for ignition.

Exit codes: 0 success or no changes, 1 failed, 64 usage error, 65 the image contains a server
identity (nothing was written), the lock file is invalid or pins a different agent, or --verify
found a problem.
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
		set.StringVar(&o.prefix, "prefix", string(layout.Local), "the `directory` to install binaries under: /usr/local or /opt")
		set.StringVar(&o.Root, "root", "", "the `directory` with the image's root file system")
		set.StringVar(&o.Artifacts, "artifacts", "", "the `directory` with kubeadm, kubelet, kubectl, containerd, ... and cni/")
		set.StringVar(&o.lock, "lock", "", "store the artifacts pinned in this lock `file` in the image")
		set.StringVar(&o.from, "from", "", "with --lock, read artifacts from this `directory` instead of downloading them")
		set.StringVar(&o.UserData, "user-data", "", "install and enable the user-data in this `directory` (from userdata render --format dir)")
		set.StringVar(&o.Agent, "agent", "", "the bootstrap `binary` to install (default: the running binary)")
		set.BoolVar(&o.Clean, "clean", false, "remove identity files that a server recreates on first boot")
		set.BoolVar(&o.Force, "force", false, "bake even if the image contains a server identity")
		set.BoolVar(&o.verify, "verify", false, "only verify the image against the lock file and check for server identities")
		return o.run
	},
}

func (o *bakeOptions) run(ctx context.Context, s cli.Streams, _ []string) error {
	if o.Root == "" {
		return cli.Wrong(errors.New("--root is required: specify the directory where the image's root file system is mounted"))
	}
	if o.Prefix = layout.Prefix(o.prefix); !slices.Contains(layout.Prefixes, o.Prefix) {
		return cli.Wrong(fmt.Errorf("invalid --prefix %q: must be one of %v", o.prefix, layout.Prefixes))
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
			return fmt.Errorf("cannot find the binary to install: %w; specify it with --agent FILE", err)
		}
		o.Agent = own
	}
	if o.from != "" && o.lock == "" {
		return cli.Wrong(errors.New("--from requires --lock"))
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
		return cli.Exit(cli.Permission, fmt.Errorf("%w; run the command as root", err))
	}
	return err
}

func (o *bakeOptions) runVerify(ctx context.Context, stdout io.Writer, pins []cluster.Pin) error {
	if o.Clean || o.Force || o.Artifacts+o.UserData+o.Agent+o.from != "" {
		return cli.Wrong(errors.New("--verify can only be combined with --root, --lock and --prefix"))
	}
	findings, err := bake.Verify(ctx, o.Root, o.Prefix, pins)
	if err != nil {
		return err
	}
	for _, f := range findings {
		fmt.Fprintln(stdout, f)
	}
	if len(findings) > 0 {
		return cli.Exit(cli.Data, fmt.Errorf("image %s failed verification: see the problems above", o.Root))
	}
	if pins != nil {
		fmt.Fprintf(stdout, "the image contains all artifacts pinned in %s\n", o.lock)
	} else {
		fmt.Fprintln(stdout, "binaries were not verified (requires --lock)")
	}
	if _, err := os.Lstat(filepath.Join(o.Root, layout.ClusterFile)); err == nil {
		fmt.Fprintf(stdout, "the image contains a cluster's user-data, including the secret: %s\n", layout.ClusterFile)
	}
	_, err = fmt.Fprintln(stdout, "the image contains no server identity")
	return err
}

// readLock reads a lock file; what is wrong with it is said as userdata check does.
func readLock(path string) ([]cluster.Pin, error) {
	data, err := input.ReadDocument(path)
	if errors.Is(err, input.ErrTooLarge) {
		return nil, err
	} else if err != nil {
		return nil, cli.Exit(cli.Data, fmt.Errorf("cannot read the lock file: %w; create it with userdata lock", err))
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
		fmt.Fprintln(stdout, "installed", path)
	}
	if !done {
		return
	}
	for _, f := range r.Findings {
		fmt.Fprintln(stderr, "warning: the image contains a server identity:", f)
	}
	for _, note := range r.Notes {
		fmt.Fprintln(stderr, note)
	}
	if len(r.Removed)+len(r.Changed) == 0 {
		fmt.Fprintln(stdout, "nothing changed")
	}
}
