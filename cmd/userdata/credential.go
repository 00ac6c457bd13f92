package main

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/user"
	"path/filepath"
	"regexp"
	"strings"
	"time"

	"github.com/mustermetal/muster/cmd/internal/credential"
	"github.com/mustermetal/muster/cmd/userdata/internal/kubeconfig"
	"github.com/mustermetal/muster/cmd/userdata/internal/remote"
	"github.com/mustermetal/muster/pkg/cli"
	"github.com/mustermetal/muster/pkg/cluster"
)

var credentialCommand = cli.Command{
	Name: "credential", Args: "--id ID [--user NAME] [--read-only] [--for DURATION] [...]",
	Summary: "print a client certificate for kubectl, which runs this command",
	Help: `Prints a client certificate and its private key as an ExecCredential. The certificate is
cached, and renewed over SSH. userdata kubeconfig configures kubectl to run this command.

Example:
  userdata credential --id 5b0c6d1f9e2a47b88c3d4e5f60718293 | jq .status.expirationTimestamp

Exit codes: 0 success, 1 failure, 64 usage error, 69 no control plane can sign, 77 login refused.
`,
	Flags: func(set *flag.FlagSet) cli.Run {
		a := accessFlags(set)
		id := set.String("id", "", "the cluster's `spec.id`")
		return func(ctx context.Context, s cli.Streams, _ []string) error {
			if !regexp.MustCompile(`^[0-9a-f]{32}$`).MatchString(*id) {
				return cli.Wrong(errors.New("--id must be the spec.id in the cluster file"))
			}
			if err := a.check(); err != nil {
				return err
			}
			cache, err := a.cache(*id)
			if err != nil {
				return err
			}
			current, err := cache.Get(ctx, s.Err, func() (kubeconfig.Credential, error) { return a.renew(ctx, s, *id) })
			if err != nil {
				return err
			}
			return s.WriteJSON(current.ExecCredential())
		}
	},
}

// access describes the client certificate to request.
type access struct {
	*connection
	user     string
	readOnly bool
	lifetime time.Duration
}

func accessFlags(set *flag.FlagSet) *access {
	a := &access{connection: connectionFlags(set)}
	set.StringVar(&a.user, "user", "", "the Kubernetes user `name` (default: your login name on this machine)")
	set.BoolVar(&a.readOnly, "read-only", false, "allow only reading, and no access to Secrets")
	cli.DurationVar(set, &a.lifetime, "for", credential.DefaultLifetime, "the certificate's lifetime, a `duration` from 10m to 30d")
	return a
}

// check validates the flags, and fills in the default user.
func (a *access) check() error {
	if me, err := user.Current(); a.user == "" && err == nil {
		a.user = me.Username[strings.LastIndexByte(me.Username, '\\')+1:] // DOMAIN\name on Windows
	}
	if err := credential.CheckUser(a.user); err != nil {
		return cli.Wrong(fmt.Errorf("%w; choose another with --user", err))
	}
	if err := credential.CheckLifetime(a.lifetime); err != nil {
		return cli.Wrong(fmt.Errorf("--for: %w", err))
	}
	return nil
}

// scope returns the flags that bootstrap sign and userdata credential share.
func (a *access) scope() []string {
	return []string{"--for=" + a.lifetime.String(), fmt.Sprint("--read-only=", a.readOnly)}
}

func (a *access) cache(id string) (kubeconfig.Cache, error) {
	dir, err := os.UserCacheDir()
	sum := sha256.Sum256(fmt.Append(nil, a.user, a.scope()))
	return kubeconfig.Cache(filepath.Join(dir, "muster", "credentials", fmt.Sprintf("%s-%x.json", id, sum[:8]))), err
}

// renew falls back to the members seen last, so that kubectl keeps working while the cluster file
// is being edited or has moved, or the server in --on is down.
func (a *access) renew(ctx context.Context, s cli.Streams, id string) (kubeconfig.Credential, error) {
	servers, err := a.open(cli.Streams{In: s.In, Err: io.Discard})
	stale := err != nil || servers.File.Spec.ID != id
	if stale {
		var file cluster.Cluster
		file.Metadata.Name, file.Spec.ID = id, id
		if servers, err = a.to(s, file); err != nil {
			return kubeconfig.Credential{}, err
		}
	}
	servers.Progress = s.Err
	issued, err := a.issue(ctx, s, servers)
	if servers.On != "" && cli.CodeOf(err) == cli.Unavailable {
		servers.On = ""
		issued, err = a.issue(ctx, s, servers)
	}
	if err != nil && stale {
		err = fmt.Errorf("%w\n%s is missing, is invalid or describes another cluster; run userdata kubeconfig again", err, a.file)
	}
	return issued.credential, err
}

// issuance is a verified response, with the private key.
type issuance struct {
	credential.Response
	credential kubeconfig.Credential
	expires    time.Time // by the signer's clock
}

// issue generates a key and has it certified. If a control plane cannot sign, it tries another.
func (a *access) issue(ctx context.Context, s cli.Streams, servers *remote.Cluster) (issuance, error) {
	var failure error
	for tried := map[string]bool{}; ; {
		session, err := servers.Connect(ctx, remote.ControlPlane)
		if err != nil {
			return issuance{}, errors.Join(err, failure)
		}
		if tried[session.Name] {
			session.Close()
			return issuance{}, failure
		}
		issued, err := a.sign(ctx, s, session)
		session.Close()
		if cli.CodeOf(err) != cli.Unavailable || servers.On != "" {
			return issued, err
		}
		failure, tried[session.Name] = err, true
		servers.Avoid(session.Name)
	}
}

func (a *access) sign(ctx context.Context, s cli.Streams, session *remote.Session) (issued issuance, err error) {
	key, request, err := credential.NewRequest(a.user)
	if err != nil {
		return issued, err
	}
	ctx, cancel := context.WithTimeoutCause(ctx, 45*time.Second, cli.Exit(cli.Unavailable, errors.New("bootstrap sign timed out; run userdata status")))
	defer cancel()
	out, err := session.Bootstrap(ctx, request, append([]string{"sign", "-o=json"}, a.scope()...)...)
	if cli.CodeOf(err) == cli.Usage && strings.Contains(err.Error(), "unknown command") {
		return issued, cli.Exit(cli.Unavailable, fmt.Errorf("the agent on %s is too old to sign certificates; pin this release's agent (userdata lock --update) and run userdata apply, or use kubectl on a control plane", session.Name))
	}
	if err != nil {
		return issued, err
	}
	if err := json.Unmarshal(out, &issued.Response); err != nil {
		return issued, fmt.Errorf("%s returned an invalid response: %w", session.Name, err)
	}
	cert, err := issued.Verify(key)
	if err != nil {
		return issued, fmt.Errorf("%s returned an invalid certificate: %w", session.Name, err)
	}
	if issued.Warning != "" {
		fmt.Fprintf(s.Err, "warning: %s: %s\n", session.Name, cluster.Visible(issued.Warning))
	}
	issued.credential, issued.expires = kubeconfig.NewCredential(issued.Certificate, string(key), cert.NotAfter.Sub(issued.Issued)), cert.NotAfter
	return issued, nil
}
