package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"

	"github.com/mustermetal/muster/pkg/cli"
	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/durable"
	"github.com/mustermetal/muster/pkg/identity"
	"github.com/mustermetal/muster/pkg/layout"
	"github.com/mustermetal/muster/pkg/machine"
	"github.com/mustermetal/muster/pkg/member"
)

const rotateHelp = `bootstrap rotate replaces the cluster secret on this server, in three steps. Do each step on
every server before you begin the next:

  accept   use the old secret, and accept the new one from other servers
  use      use the new secret, and accept the old one from other servers
  forget   use and accept only the new secret

So the servers always see each other. A step rewrites /etc/muster/cluster.yaml and restarts
muster.service; Kubernetes, addresses and routes are not affected. userdata rotate creates the
new secret, which is read from standard input.

use refuses while a visible server does not accept the new secret, and forget while one uses
the old one. A server that is off does its steps when it is back; after forget, the others
ignore it until then.

bootstrap rotate encryption replaces the key with which the API servers encrypt Secrets in
etcd. Run it once, on any control plane; it needs no input. Every API server gets the new key,
all of them use it, every Secret is encrypted with it, and the former key is deleted. At no
time does one write what another cannot read. This takes some minutes. It stops, and says why,
while a control plane does not answer. If it was interrupted, run it again, and it continues.
In a cluster that does not encrypt Secrets yet it gives the API servers their first key, for
which they restart, one after the other.

bootstrap rotate ca gives the CAs of Kubernetes another ten years, with the same keys. Run it
once, on any control plane; bootstrap status asks for it two years before they expire. The
servers install the new certificates one after the other, in the window of spec.upkeep. It
says what is left to you: kubeconfigs outside the cluster, and restarting pods.

bootstrap rotate agent-ca replaces the CA by which agents know each other, and, if the door is
closed, the key of gossip. Run it once, on any control plane, when a removed server or a snapshot
may be in the wrong hands. It returns at once; bootstrap status shows the progress.

Without --yes it only shows what would happen.

Usage: bootstrap rotate accept|use|forget [--secret FILE] [--yes]
       bootstrap rotate encryption [--yes] [-o text|json]
       bootstrap rotate ca|agent-ca [--yes]

Examples:
  for s in cp1 cp2 cp3 w1 w2; do ssh root@$s bootstrap rotate accept --yes < k8s-bgp.secret; done
  for s in cp1 cp2 cp3 w1 w2; do ssh root@$s bootstrap rotate use --yes < k8s-bgp.secret; done
  for s in cp1 cp2 cp3 w1 w2; do ssh root@$s bootstrap rotate forget --yes < k8s-bgp.secret; done
  ssh root@cp1 bootstrap rotate encryption --yes
  ssh root@cp1 bootstrap rotate ca --yes

Exit codes: 0 done, or nothing to do, 64 wrong command line, 65 the input is not a secret, 69
the agent or a control plane does not answer, 77 refused, with the reason, or not root.
`

// Steps of a rotation.
const (
	rotateAccept = "accept"
	rotateUse    = "use"
	rotateForget = "forget"
)

// These stand in the place of a step, and are about the whole cluster.
const rotateEncryption, rotateCA, rotateAgentCA = "encryption", "ca", "agent-ca"

// rotateOptions are the flags of the command.
type rotateOptions struct {
	request
	secret, config string
}

var rotateCommand = cli.Command{
	Name: "rotate", Help: rotateHelp, Words: 1,
	Summary: "replace the cluster secret, the key of Secrets, or a CA",
	Flags: func(set *flag.FlagSet) cli.Run {
		var o rotateOptions
		o.flags(set)
		set.StringVar(&o.secret, "secret", "-", "the `file` with the new secret, or - for standard input")
		set.StringVar(&o.config, "config", layout.ClusterFile, "the cluster `file` of this server")
		set.String("o", "text", "the output `format` of rotate encryption: text or json")
		return o.run
	},
}

func (o *rotateOptions) run(ctx context.Context, s cli.Streams, words []string) error {
	step := strings.Join(words, "")
	if step == rotateEncryption {
		return keyRotation{o.request, s, sleepFor}.run(ctx)
	}
	if s.JSON {
		return cli.Wrong(errors.New("-o json is for rotate encryption only"))
	}
	if step == rotateCA || step == rotateAgentCA {
		return runAct(ctx, s.Out, o.socket, step, o.yes, struct{}{})
	}
	if step != rotateAccept && step != rotateUse && step != rotateForget {
		return cli.Wrong(fmt.Errorf("expected the step accept, use or forget, or encryption, ca or agent-ca, got %q", step))
	}
	c, err := readCluster(o.config)
	if err != nil {
		return err
	}
	secret, err := readNewSecret(s.In, o.secret)
	if err != nil {
		return err
	}
	r := rotation{
		step: step, secret: secret, yes: o.yes, out: s.Out,
		servers: func(ctx context.Context) ([]member.Status, error) {
			list, err := readStatus(ctx, o.socket)
			return list.Servers, err
		},
		write: func(ctx context.Context, c cluster.Cluster) error {
			return machine.ReplaceClusterFile(ctx, filepath.Clean(o.config), c)
		},
	}
	if found, err := durable.Read(layout.Elect); err == nil && found.State != nil {
		r.inst = found.State.Inst
	}
	return r.run(ctx, c)
}

func readNewSecret(stdin io.Reader, path string) (cluster.Secret, error) {
	var data []byte
	var err error
	if path == "-" {
		data, err = io.ReadAll(io.LimitReader(stdin, 64<<10))
	} else {
		data, err = os.ReadFile(path)
	}
	if err != nil {
		return "", cli.Exit(cli.Data, fmt.Errorf("reading the new secret: %w", err))
	}
	secret, err := cluster.ParseSecret(data)
	if err != nil {
		return "", cli.Exit(cli.Data, fmt.Errorf("the new secret: %w", err))
	}
	return secret, nil
}

// rotation is one run of the command.
type rotation struct {
	step    string
	secret  cluster.Secret // the new one
	yes     bool
	inst    string // of this server
	out     io.Writer
	servers func(ctx context.Context) ([]member.Status, error)
	write   func(ctx context.Context, c cluster.Cluster) error
}

func (r rotation) run(ctx context.Context, c cluster.Cluster) error {
	next, err := rotated(c, r.step, r.secret)
	if err != nil {
		return cli.Exit(cli.Permission, err)
	}
	if next.Secret == c.Secret && next.AcceptSecret == c.AcceptSecret {
		fmt.Fprintf(r.out, "Nothing to do: this server has already done the step %s.\n", r.step)
		return nil
	}
	if r.step != rotateAccept {
		if err := r.ready(ctx, c); err != nil {
			return err
		}
	}
	fmt.Fprintln(r.out, map[string]string{
		rotateAccept: "This server uses the old secret, and accepts the new one from others.",
		rotateUse:    "This server uses the new secret, and accepts the old one from others.",
		rotateForget: "This server uses and accepts only the new secret.",
	}[r.step])
	if !r.yes {
		fmt.Fprintln(r.out, "Nothing was done: add --yes to do it.")
		return nil
	}
	return r.write(ctx, next)
}

// rotated is the cluster file of a server after a step; the same when it has taken
// it.
func rotated(c cluster.Cluster, step string, secret cluster.Secret) (cluster.Cluster, error) {
	uses, accepts := c.Secret == secret, c.AcceptSecret == secret
	switch {
	case step == rotateAccept && (uses || accepts), step == rotateUse && uses, step == rotateForget && uses && c.AcceptSecret == "":
	case step == rotateAccept && c.AcceptSecret != "":
		return c, errors.New("another rotation, with a different secret, is unfinished here: finish it first, on every server, with its secret (use, then forget)")
	case step == rotateAccept:
		c.AcceptSecret = secret
	case step == rotateUse && !accepts:
		return c, errors.New("this server does not accept the new secret yet: first run bootstrap rotate accept on every server")
	case step == rotateUse:
		c.Secret, c.AcceptSecret = secret, c.Secret
	case !uses:
		return c, errors.New("this server does not use the new secret yet: first run bootstrap rotate use on every server")
	default:
		c.AcceptSecret = ""
	}
	return c, nil
}

// ready asks every other server in sight whether it is as far as the step needs, in
// the way that counts: by a handshake with the new secret.
func (r rotation) ready(ctx context.Context, c cluster.Cluster) error {
	servers, err := r.servers(ctx)
	if err != nil {
		return err
	}
	// Before use the other side may show a certificate by either secret, before forget by
	// the new one only.
	believed := []cluster.Secret{r.secret}
	if r.step == rotateUse {
		believed = append(believed, c.Secret)
	}
	var behind []string
	self := identity.Subject{Inst: r.inst}
	for _, s := range servers {
		if s.Inst == r.inst {
			self.HW = s.HW
		}
	}
	for _, s := range servers {
		if s.Inst == r.inst || s.Inst == "" || !s.Address.IsValid() {
			continue
		}
		if s.Time.IsZero() {
			fmt.Fprintf(r.out, "%s does not answer: run the missing steps there when it is back.\n", s.Name)
			continue
		}
		if err := machine.ShakeHands(ctx, c.Spec, believed, self, s.Member); err != nil {
			behind = append(behind, fmt.Sprintf("%s (%v)", s.Name, err))
		}
	}
	if len(behind) == 0 {
		return nil
	}
	err = fmt.Errorf("these servers do not accept the new secret yet: %s; first run bootstrap rotate accept on every server", strings.Join(behind, "; "))
	if r.step == rotateForget {
		err = fmt.Errorf("these servers do not use the new secret yet: %s; first run bootstrap rotate use on every server", strings.Join(behind, "; "))
	}
	return cli.Exit(cli.Permission, err)
}
