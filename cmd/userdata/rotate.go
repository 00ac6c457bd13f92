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
	"strings"

	"github.com/mustermetal/muster/pkg/cli"
	"github.com/mustermetal/muster/pkg/cluster"
)

var rotateCommand = cli.Command{
	Name: "rotate", Args: "[-f FILE] [--secret FILE] [--rollout [--skip NAMES]]", Words: cli.Any,
	Summary: "create a new cluster secret, and roll it out with --rollout",
	Help: `Replaces NAME.secret with a new secret, and keeps the old one as NAME.secret.old.
Without --rollout, no server is changed, and the command prints the manual steps.

With --rollout, it runs the three rounds of bootstrap rotate on every server over SSH, and
then removes NAME.secret.old. While that file exists, --rollout resumes the rotation
instead of creating another secret. If the secret is in a secret store (spec.secretFrom)
or encrypted with age, replace it there first.

Examples:
  userdata rotate --rollout
  userdata rotate --rollout --skip w2    # w2 is powered off
  userdata rotate -f clusters/k8s-bgp/cluster.yaml

Exit codes: 0 success, 1 a file cannot be written, 64 usage error, 65 the cluster file or
secret is invalid or missing, or an earlier rotation is unfinished, 69 a server is
unreachable, 77 a host key, a login or a step was refused.
`,
	Flags: func(set *flag.FlagSet) cli.Run {
		file, r := fileFlag(set), secretRollout{conn: sshFlags(set)}
		set.StringVar(&r.files.secret, "secret", "", "the secret `file` (default: NAME.secret next to the cluster file)")
		set.StringVar(&r.files.identity, "identity", "", "the age identity `file` used to decrypt a secret named *.age")
		rollout := set.Bool("rollout", false, "switch all servers to the new secret over SSH")
		set.Func("skip", "comma-separated `names` of servers that are powered off", func(names string) error {
			r.skip = append(r.skip, strings.Fields(strings.ToLower(strings.ReplaceAll(names, ",", " ")))...)
			return nil
		})
		return func(ctx context.Context, s cli.Streams, names []string) (err error) {
			switch r.conn.file, err = file(names); {
			case err != nil:
				return err
			case *rollout:
				return r.run(ctx, s)
			case r.skip != nil || r.files.identity != "" || *r.conn != connection{file: r.conn.file}:
				return cli.Wrong(errors.New("--skip, --identity and the SSH flags require --rollout"))
			}
			return rotate(s, r.conn.file, r.files.secret)
		}
	},
}

// rotate replaces the secret without contacting any server.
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
	if err := renewSecret(path); err != nil {
		return err
	}
	old := path + ".old"
	_, err = fmt.Fprintf(s.Out, rotated, path, old, c.Metadata.Name, path, path, path, old)
	return err
}

// renewSecret replaces the secret in a file. The old one exists at every moment.
func renewSecret(path string) error {
	old := path + ".old"
	if _, err := os.Lstat(old); err == nil {
		return cli.Exit(cli.Data, fmt.Errorf("%s already exists from an earlier rotation: finish it with userdata rotate --rollout, or remove the file once no server uses it", old))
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
	return replace(path, []byte(secret.Reveal()+"\n"), 0o600)
}

// rotated is what a new secret takes. docs/threat-model.md says what the secret is
// for.
const rotated = `wrote %s; the old secret was saved as %s

If %s has not formed yet, render the user-data again and reinstall the servers.
Servers with different secrets cannot communicate.

If the cluster has formed, run userdata rotate --rollout.
It performs these three steps, during which the servers stay connected.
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
