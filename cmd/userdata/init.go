package main

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"flag"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/mustermetal/muster/pkg/cli"
	"github.com/mustermetal/muster/pkg/cluster"
)

var initCommand = cli.Command{
	Name: "init", Args: "NAME [--dir DIR] [--servers N] [--control-planes K]", Words: cli.Any,
	Summary: "create a commented cluster file and a secret",
	Help: `Creates three files. cluster.yaml is a commented cluster file with a new random ID,
and example addresses that you must replace. NAME.secret (0600) contains the secret that
servers use to form the cluster. NAME.invite-key (0600) contains the key that signs
invitations for servers added later. The command never prompts or overwrites a file.

Examples:
  userdata init k8s-bgp
  userdata init lab --dir clusters/lab --servers 3 --control-planes 1

Exit codes: 0 success, 1 a file cannot be written, 64 usage error, 65 a file already exists.
`,
	Flags: func(set *flag.FlagSet) cli.Run {
		dir := set.String("dir", ".", "the `directory` to write to, created if missing")
		servers := set.Int("servers", 5, "the number `N` of servers that will boot with the user-data, including workers")
		planes := set.Int("control-planes", 3, "the number `K` of control planes among those servers: 1 or 3")
		return func(_ context.Context, s cli.Streams, names []string) error {
			if len(names) != 1 {
				return cli.Exit(cli.Usage, fmt.Errorf("expected one cluster NAME, got %d; for example: userdata init k8s-bgp", len(names)))
			}
			return initialise(s, names[0], *dir, *servers, *planes)
		}
	},
}

// initialise writes all files, or none.
func initialise(s cli.Streams, name, dir string, servers, planes int) error {
	id, err := cluster.NewID(rand.Reader)
	if err != nil {
		return err
	}
	secret, err := cluster.NewSecret(rand.Reader)
	if err != nil {
		return err
	}
	text := cluster.Template(name, id, servers, planes)
	if _, problems := cluster.Parse("cluster.yaml", text); cluster.Err(problems) != nil {
		// The template is good, so it is the numbers that are not, or the name.
		for _, p := range problems {
			if p.Severity == cluster.SeverityError && strings.HasPrefix(p.Path, "spec.servers.") {
				return cli.Exit(cli.Usage, fmt.Errorf("--servers %d --control-planes %d: %s (%s)", servers, planes, p.Message, p.Hint))
			}
		}
		return cli.Exit(cli.Usage, fmt.Errorf("%q is not a valid cluster name: use at most 63 lower-case letters, digits and hyphens, such as k8s-bgp", name))
	}
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	spec, key := filepath.Join(dir, "cluster.yaml"), filepath.Join(dir, name+".secret")
	// The secret first: a cluster file without one looks complete, the other way
	// round does not.
	if err := create(key, []byte(secret.Reveal()+"\n"), 0o600); err != nil {
		return err
	}
	inviteKey := filepath.Join(dir, name+inviteSuffix)
	public, err := newInviteKey(inviteKey)
	if err != nil {
		return errors.Join(err, os.Remove(key))
	}
	text = bytes.Replace(text, []byte("# inviters: [] # `userdata inviter` prints a key"), fmt.Appendf(nil, "inviters: [%q] # the public half of %s", public, name+inviteSuffix), 1)
	if err := create(spec, text, 0o644); err != nil {
		return errors.Join(err, os.Remove(key), os.Remove(inviteKey))
	}
	_, err = fmt.Fprintf(s.Out, `wrote %s: change the lines marked CHANGE
wrote %s: included in the user-data; keep it out of version control
wrote %s: signs invitations; keep it private
next: userdata check -f %s
`, spec, key, inviteKey, spec)
	return err
}

// create writes a new file; one that is there already is left as it is.
func create(path string, data []byte, mode fs.FileMode) error {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, mode)
	if errors.Is(err, fs.ErrExist) {
		return cli.Exit(cli.Data, fmt.Errorf("%s already exists; choose another --dir, or remove the file if its cluster no longer exists", path))
	} else if err != nil {
		return err
	}
	_, err = f.Write(data)
	return errors.Join(err, f.Sync(), f.Close())
}
