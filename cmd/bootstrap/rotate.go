package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"path/filepath"
	"strings"

	"github.com/mustermetal/muster/pkg/cli"
	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/durable"
	"github.com/mustermetal/muster/pkg/identity"
	"github.com/mustermetal/muster/pkg/input"
	"github.com/mustermetal/muster/pkg/layout"
	"github.com/mustermetal/muster/pkg/machine"
	"github.com/mustermetal/muster/pkg/member"
)

const rotateHelp = `bootstrap rotate replaces the cluster secret on this server in three steps. Complete each step on
every server before you start the next:

  accept   use the old secret, and accept the new one from other servers
  use      use the new secret, and accept the old one from other servers
  forget   use and accept only the new secret

This order keeps all servers connected throughout. Each step rewrites /etc/muster/cluster.yaml
and restarts muster.service; Kubernetes, addresses and routes are not affected. Generate the new
secret with userdata rotate, and pass it on standard input.

The use step is refused until all reachable servers accept the new secret, and the forget step
until they all use it. If a server is powered off, run the steps on it when it is back. After the
forget step, the other servers ignore that server until it has switched to the new secret.

bootstrap rotate encryption replaces the key that the API servers use to encrypt Secrets in
etcd. Run it once, on any control plane; it takes no input. The command distributes a new key to
all API servers, makes it the active key, re-encrypts all Secrets and deletes the old key. Every
API server can read every Secret throughout. The rotation takes a few minutes, and pauses with a
message while a control plane is unreachable. If it is interrupted, run the command again to
resume. If the cluster does not encrypt Secrets yet, the command installs the first key and
restarts the API servers one at a time.

bootstrap rotate ca renews the Kubernetes CAs for ten years, keeping their keys. Run it once, on
any control plane; bootstrap status warns you two years before the CAs expire. The new
certificates are installed on one server at a time, during the maintenance window in spec.upkeep.
The output lists the remaining manual steps: updating external kubeconfigs and restarting pods.

bootstrap rotate agent-ca replaces the CA that agents use to authenticate each other and, if the
join policy is closed, the gossip key. Run it once, on any control plane, if a removed server or
a snapshot may be compromised. The command returns immediately; bootstrap status shows progress.

Without --yes, this is a dry run.

Usage: bootstrap rotate accept|use|forget [--secret FILE] [--yes]
       bootstrap rotate encryption [--yes] [-o text|json]
       bootstrap rotate ca|agent-ca [--yes]

Examples:
  for s in cp1 cp2 cp3 w1 w2; do ssh root@$s bootstrap rotate accept --yes < k8s-bgp.secret; done
  for s in cp1 cp2 cp3 w1 w2; do ssh root@$s bootstrap rotate use --yes < k8s-bgp.secret; done
  for s in cp1 cp2 cp3 w1 w2; do ssh root@$s bootstrap rotate forget --yes < k8s-bgp.secret; done
  ssh root@cp1 bootstrap rotate encryption --yes
  ssh root@cp1 bootstrap rotate ca --yes

Exit codes: 0 success or nothing to do, 64 usage error, 65 invalid secret, 69 the agent or a
control plane is unreachable, 77 refused or not root.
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
	Summary: "rotate the cluster secret, the Secrets encryption key or a CA",
	Flags: func(set *flag.FlagSet) cli.Run {
		var o rotateOptions
		o.flags(set)
		set.StringVar(&o.secret, "secret", "-", "the `file` with the new secret, or - for standard input")
		set.StringVar(&o.config, "config", layout.ClusterFile, "this server's cluster `file`")
		set.String("o", "text", "the output `format` of rotate encryption: text or json")
		return o.run
	},
}

func (o *rotateOptions) run(ctx context.Context, s cli.Streams, words []string) error {
	step := lower(strings.Join(words, ""))
	if step == rotateEncryption {
		return keyRotation{o.request, s, sleepFor}.run(ctx)
	}
	if s.JSON {
		return cli.Wrong(errors.New("-o json is only supported by rotate encryption"))
	}
	if step == rotateCA || step == rotateAgentCA {
		return runAct(ctx, s.Out, o.socket, step, o.yes, struct{}{})
	}
	if step != rotateAccept && step != rotateUse && step != rotateForget {
		return cli.Wrong(fmt.Errorf("invalid argument %q: must be accept, use, forget, encryption, ca or agent-ca", step))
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
		data, err = input.Read("<stdin>", stdin, input.MaxKey)
	} else {
		data, err = input.ReadFile(path, input.MaxKey)
	}
	if err != nil {
		return "", cli.Exit(cli.Data, fmt.Errorf("cannot read the new secret: %w", err))
	}
	secret, err := cluster.ParseSecret(data)
	if err != nil {
		return "", cli.Exit(cli.Data, fmt.Errorf("invalid new secret: %w", err))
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
		fmt.Fprintf(r.out, "Nothing to do: this server has already completed the %s step.\n", r.step)
		return nil
	}
	if r.step != rotateAccept {
		if err := r.ready(ctx, c); err != nil {
			return err
		}
	}
	fmt.Fprintln(r.out, map[string]string{
		rotateAccept: "After this step, this server uses the old secret and also accepts the new one.",
		rotateUse:    "After this step, this server uses the new secret and also accepts the old one.",
		rotateForget: "After this step, this server uses and accepts only the new secret.",
	}[r.step])
	if !r.yes {
		fmt.Fprintln(r.out, dryRun)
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
		return c, errors.New("a rotation to a different secret is in progress on this server: first finish it on every server with that secret (use, then forget)")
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
			fmt.Fprintf(r.out, "%s is unreachable: run the missed steps on it when it is back.\n", s.Name)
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
