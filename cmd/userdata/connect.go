package main

import (
	"cmp"
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/term"

	"github.com/mustermetal/muster/cmd/userdata/internal/remote"
	"github.com/mustermetal/muster/pkg/cli"
	"github.com/mustermetal/muster/pkg/cluster"
)

// remoteExitCodes ends the help of the commands that use SSH.
const remoteExitCodes = `64 usage error, 65 invalid input, 69 no suitable server responded or the connection was
lost, 77 the host key, the login, sudo or the request was refused.
`

// connection holds the flags of the commands that reach servers over SSH.
type connection struct {
	file, on string
	options  remote.Options
}

// connectionFlags declares -f and the SSH flags.
func connectionFlags(set *flag.FlagSet) *connection {
	c := sshFlags(set)
	set.StringVar(&c.file, "f", "cluster.yaml", "the cluster `file`, or - for standard input")
	return c
}

// sshFlags is connectionFlags for a command that has its own -f.
func sshFlags(set *flag.FlagSet) *connection {
	c := &connection{}
	set.StringVar(&c.on, "on", "", "connect to this `server`: a node name, an address or an ssh alias (default: any suitable server)")
	set.StringVar(&c.options.User, "ssh-user", "", "the login `user` (default: $MUSTER_SSH_USER, or from your ssh configuration)")
	set.StringVar(&c.options.Config, "ssh-config", "", "the ssh configuration `file` (default: $MUSTER_SSH_CONFIG, or ~/.ssh/config)")
	set.BoolVar(&c.options.AcceptNew, "accept-new-host-keys", false, "add unknown host keys to known_hosts without asking; changed keys are still refused")
	return c
}

// open reads the cluster file. It does not connect yet.
func (c *connection) open(s cli.Streams) (*remote.Cluster, error) {
	name, data, err := readCluster(s, c.file)
	if err != nil {
		return nil, err
	}
	beside := besides(c.file)
	beside.Formed = true
	file, problems := cluster.ParseUnlocked(name, data, beside)
	if cluster.Err(problems) != nil {
		show(s.Err, problems)
		return nil, errReported
	}
	return c.to(s, file)
}

// to is open for a cluster file that has been read already.
func (c *connection) to(s cli.Streams, file cluster.Cluster) (*remote.Cluster, error) {
	o := &c.options
	if at := strings.LastIndexByte(c.on, '@'); at > 0 && at < len(c.on)-1 {
		o.User, c.on = c.on[:at], c.on[at+1:]
	}
	o.User, o.Config = cmp.Or(o.User, os.Getenv("MUSTER_SSH_USER")), cmp.Or(o.Config, os.Getenv("MUSTER_SSH_CONFIG"))
	o.Prompt = isTerminal(s.In)
	if c.on != "" && !remote.IsHost(c.on) {
		return nil, cli.Wrong(fmt.Errorf("--on %q: expected a node name, an IP address or an ssh alias; set ports in your ssh configuration", c.on))
	}
	if o.User != "" && !remote.IsUser(o.User) {
		return nil, cli.Wrong(fmt.Errorf("invalid login user %q: set unusual names with User in your ssh configuration", o.User))
	}
	if _, err := os.Stat(o.Config); o.Config != "" && err != nil {
		return nil, cli.Wrong(fmt.Errorf("cannot read the ssh configuration: %w", err))
	}
	servers := &remote.Cluster{Options: *o, File: file, On: c.on, Progress: s.Err}
	if dir, err := os.UserCacheDir(); err == nil {
		servers.Cache = filepath.Join(dir, "muster", "members", file.Spec.ID+".json")
	}
	return servers, nil
}

// args returns the flags that reproduce an opened connection from any directory and environment.
// It omits --accept-new-host-keys, which applies to one command only.
func (c *connection) args() ([]string, error) {
	if c.file == "-" {
		return nil, cli.Wrong(errors.New("the cluster file is needed again later, so it cannot be standard input"))
	}
	file, err := filepath.Abs(c.file)
	args := []string{"-f=" + file}
	if c.options.Config != "" && err == nil {
		file, err = filepath.Abs(c.options.Config)
		args = append(args, "--ssh-config="+file)
	}
	if c.options.User != "" {
		args = append(args, "--ssh-user="+c.options.User)
	}
	if c.on != "" {
		args = append(args, "--on="+c.on)
	}
	return args, err
}

func isTerminal(stream any) bool {
	f, ok := stream.(*os.File)
	return ok && term.IsTerminal(int(f.Fd()))
}
