package main

import (
	"bytes"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/mustermetal/muster/cmd/userdata/internal/remote"
	"github.com/mustermetal/muster/pkg/cli"
	"github.com/mustermetal/muster/pkg/input"
)

var runCommand = cli.Command{
	Name: "run", Args: "[-f FILE] [--on SERVER] [--upload FILE]... [--stdin] -- COMMAND [ARGUMENT]...", Words: cli.Any, Verbatim: true,
	Summary: "run a bootstrap command on a server",
	Help: `Runs bootstrap COMMAND as root over SSH. No shell interprets the arguments. For commands
that concern the whole cluster, a suitable server is selected. Commands that change a
single server, such as reset and leave, require --on.

The command runs in a temporary directory, which is removed afterwards. Use --upload to
copy a file there, and refer to it by the same path or by its base name. If the
connection is lost, the command is not repeated.

Examples:
  userdata run -- doctor --cluster
  userdata run --on w2 -- leave --yes
  userdata run --upload etcd.age --upload key.txt -- restore --from etcd.age --key key.txt
  userdata run -- help

Exit codes: 0 success, the exit code of COMMAND if it fails,
` + remoteExitCodes,
	Flags: func(set *flag.FlagSet) cli.Run {
		o := runOptions{conn: connectionFlags(set), uploads: map[string]string{}}
		set.BoolVar(&o.stdin, "stdin", false, "pass standard input to the command")
		set.Func("upload", "a `file` to copy to the command's directory; can be repeated", o.addUpload)
		return o.run
	},
}

type runOptions struct {
	conn    *connection
	stdin   bool
	uploads map[string]string // local paths by base name
}

func (o *runOptions) addUpload(file string) error {
	name := filepath.Base(file)
	if o.uploads[name] != "" {
		return errors.New("another upload has the same base name; rename one of the files")
	}
	o.uploads[name] = file
	return nil
}

// needOf returns where a bootstrap command can run. It returns false for all other commands,
// including future ones, because they may change the server that they run on.
func needOf(args []string) (remote.Need, bool) {
	command, next := args[0], append(slices.Clone(args), "")[1]
	switch {
	case next == "--help" || slices.Contains([]string{"help", "--help", "version", "doctor", "metadata"}, command):
		return remote.AnyServer, true
	case slices.Contains([]string{"status", "timeline", "report", "peers"}, command), command == "snapshot" && next == "--list":
		return remote.RunningAgent, true
	case command == "rotate":
		return remote.ControlPlane, slices.Contains([]string{"encryption", "ca", "agent-ca"}, next)
	}
	return remote.ControlPlane, slices.Contains([]string{"apply", "approve", "remove", "replace", "snapshot", "restore", "recover"}, command)
}

func (o *runOptions) run(ctx context.Context, s cli.Streams, args []string) error {
	if len(args) > 0 && args[0] == "bootstrap" {
		args = args[1:]
	}
	if len(args) == 0 {
		return cli.Wrong(errors.New("missing command; userdata run -- help lists the commands"))
	}
	if args[0] == "support" && !slices.ContainsFunc(args, path.IsAbs) && !slices.Contains(args, "--help") {
		return cli.Wrong(errors.New("the bundle would be removed with the temporary directory: download it with userdata support, or specify an absolute path"))
	}
	need, anywhere := needOf(args)
	if o.conn.on != "" {
		need = remote.AnyServer
	} else if !anywhere {
		return cli.Wrong(fmt.Errorf("%q is not a cluster-wide command: check the spelling, or select a server with --on NAME, before the command", args[0]))
	}
	servers, err := o.conn.open(s)
	if err != nil {
		return err
	}
	command := remote.Command{Args: append([]string{"bootstrap"}, args...), Stdout: s.Out, Stderr: s.Err}
	if o.stdin {
		if command.Stdin, err = input.Read("<stdin>", s.In, input.MaxDocument); err != nil {
			return err
		}
	}
	session, err := servers.Connect(ctx, need)
	if err != nil {
		return err
	}
	defer session.Close()
	if o.conn.on == "" {
		fmt.Fprintf(s.Err, "Running on %s.\n", session.Name)
	}
	for name, file := range o.uploads {
		if err := uploadFile(ctx, s, session, name, file); err != nil {
			return err
		}
		if file != name {
			replacePath(command.Args, file, "./"+name)
		}
	}
	if err = session.Run(ctx, command); errors.Is(err, remote.ErrLost) || err != nil && ctx.Err() != nil {
		return fmt.Errorf("%w; the command may have finished or may still be running, so check userdata status before you repeat it", err)
	}
	return err
}

// replacePath changes the arguments and flag values that are exactly a local path.
func replacePath(args []string, local, uploaded string) {
	for i, arg := range args {
		if arg == local {
			args[i] = uploaded
		} else if name, value, _ := strings.Cut(arg, "="); value == local && strings.HasPrefix(name, "-") {
			args[i] = name + "=" + uploaded
		}
	}
}

func uploadFile(ctx context.Context, s cli.Streams, session *remote.Session, name, file string) error {
	f, err := os.Open(file)
	if err != nil {
		return cli.Exit(cli.Data, fmt.Errorf("--upload: %w", err))
	}
	defer f.Close()
	if info, err := f.Stat(); err == nil && info.Mode().IsRegular() {
		return session.Upload(ctx, name, io.TeeReader(f, newTransferLog(s.Err, "Uploading "+name, info.Size())), info.Size())
	}
	data, err := input.Read(file, f, input.MaxKey) // a key from a password manager arrives through a pipe
	if err != nil {
		return cli.Exit(cli.Data, fmt.Errorf("--upload: %w", err))
	}
	return session.Upload(ctx, name, bytes.NewReader(data), int64(len(data)))
}
