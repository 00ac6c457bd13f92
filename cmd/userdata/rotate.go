package main

import (
	"context"
	"crypto/rand"
	"errors"
	"flag"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/mustermetal/muster/pkg/cli"
	"github.com/mustermetal/muster/pkg/cluster"
)

var rotateCommand = cli.Command{
	Name: "rotate", Args: "[-f FILE] [--secret FILE]", Words: cli.Any,
	Summary: "create a new secret and print the steps to roll it out",
	Help: `Replaces NAME.secret with a new secret, and keeps the old one as NAME.secret.old
until you remove it. No server is changed. To roll out the new secret, run
bootstrap rotate on the servers, in the three steps that this command prints.

Example:
  userdata rotate -f clusters/k8s-bgp/cluster.yaml

Exit codes: 0 success, 1 a file cannot be written, 64 usage error, 65 the cluster file or
secret is invalid or missing, or an earlier rotation is unfinished.
`,
	Flags: func(set *flag.FlagSet) cli.Run {
		file := fileFlag(set)
		secret := set.String("secret", "", "the secret `file` (default: NAME.secret next to the cluster file)")
		return func(_ context.Context, s cli.Streams, names []string) error {
			named, err := file(names)
			if err != nil {
				return err
			}
			return rotate(s, named, *secret)
		}
	},
}

// rotate replaces the secret; the old one is there at every moment.
func rotate(s cli.Streams, file, path string) error {
	name, data, err := readCluster(s, file)
	if err != nil {
		return err
	}
	beside := besides(file)
	beside.Formed = true // it may have
	c, problems := cluster.ParseUnlocked(name, data, beside)
	if cluster.Err(problems) != nil {
		show(s.Err, problems)
		return errReported
	}
	if path == "" {
		if from := c.Spec.SecretFrom; !from.IsZero() {
			return cli.Exit(cli.Data, errors.New("the secret is managed by your secret store (spec.secretFrom): create the new secret there as 32 random bytes in base64, for example with openssl rand -base64 32"))
		}
		path = filepath.Join(filepath.Dir(file), c.Metadata.Name+".secret")
	}
	old := path + ".old"
	if _, err := os.Lstat(old); err == nil {
		return cli.Exit(cli.Data, fmt.Errorf("%s already exists from an earlier rotation: remove it once no server uses it", old))
	}
	secret, err := cluster.NewSecret(rand.Reader)
	if err != nil {
		return err
	}
	if err := os.Link(path, old); errors.Is(err, fs.ErrNotExist) {
		return cli.Exit(cli.Data, fmt.Errorf("the secret file %s does not exist; userdata init creates one", path))
	} else if err != nil {
		return fmt.Errorf("saving the old secret: %w", err)
	}
	if err := os.Chmod(old, 0o600); err != nil {
		return err
	}
	if err := replace(path, []byte(secret.Reveal()+"\n"), 0o600); err != nil {
		return err
	}
	_, err = fmt.Fprintf(s.Out, rotated, path, old, c.Metadata.Name, path, path, path, old)
	return err
}

// rotated is what a new secret takes. docs/threat-model.md says what the secret is
// for.
const rotated = `wrote %s; the old secret was saved as %s

If %s has not formed yet, render the user-data again and reinstall the servers.
Servers with different secrets cannot communicate.

If the cluster has formed, switch over in three steps; the servers stay connected.
Kubernetes does not use the secret, so its API, nodes and pods keep running.
  1. On every server, in any order: bootstrap rotate accept --yes < %s
  2. On every server: bootstrap rotate use --yes < %s
     After this step, use the new secret for render --join, and replace the user-data
     stored at the provider. Until then, join servers with the old secret (--secret).
  3. On every server: bootstrap rotate forget --yes < %s
     Then remove %s.
A server rejects a step until all reachable servers have completed the previous one.
If a server is powered off, run the steps on it when it is back; after step 3, the other
servers ignore that server until it has switched to the new secret.
Rotation does not revoke issued certificates or protect previously captured gossip
traffic. To revoke a member's certificate, run bootstrap remove NAME (bootstrap status
lists the members).
An attacker who joined as a control plane has the cluster's keys; in that case, you
must create a new cluster.
`
