package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"net"
	"net/url"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/mustermetal/muster/cmd/internal/credential"
	"github.com/mustermetal/muster/cmd/userdata/internal/kubeconfig"
	"github.com/mustermetal/muster/cmd/userdata/internal/remote"
	"github.com/mustermetal/muster/pkg/cli"
	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/plan"
)

var kubeconfigCommand = cli.Command{
	Name: "kubeconfig", Args: "[--user NAME] [--read-only] [--static] [--for DURATION] [--server ADDRESS] [...]",
	Summary: "configure kubectl with a short-lived certificate in your name",
	Help: `Adds a context for the cluster to your kubeconfig, and makes it the current context. The
private key is generated on this machine, and a control plane signs the certificate over SSH.
kubectl renews the certificate automatically for as long as you have SSH access.

With --static, the command prints a self-contained kubeconfig instead, which needs neither
userdata nor SSH. Its certificate is not renewed, and cannot be revoked. See docs/kubeconfig.md.

Examples:
  userdata kubeconfig && kubectl get nodes
  userdata kubeconfig --static --for 24h --user ci --kubeconfig ci.conf
  userdata kubeconfig --static --for 7d --user bob --read-only --kubeconfig bob.conf
  userdata kubeconfig --server 127.0.0.1:6443        # through an SSH tunnel

Exit codes: 0 success, 1 failure, 64 usage error, 65 invalid cluster file or kubeconfig, 69 no
control plane can sign, 77 login refused, or the context belongs to another cluster.
`,
	Flags: func(set *flag.FlagSet) cli.Run {
		k := &kubeconfigOptions{access: accessFlags(set)}
		set.BoolVar(&k.static, "static", false, "embed the certificate and key; print the kubeconfig unless --kubeconfig is set")
		set.StringVar(&k.path, "kubeconfig", "", "the `file` to create or update (default: $KUBECONFIG, or ~/.kube/config)")
		set.StringVar(&k.name, "context", "", "the context's `name` (default: the cluster's name, followed by -read-only with --read-only)")
		set.BoolVar(&k.force, "force", false, "replace a context of the same name that belongs to another cluster")
		set.Func("server", "the API server's `address` (default: the cluster's endpoint)", func(text string) (err error) {
			k.server, err = parseAPIServer(text)
			return err
		})
		set.String("o", "text", "the output `format`: text or json")
		return k.run
	},
}

type kubeconfigOptions struct {
	*access
	static, force bool
	path, name    string
	server        *url.URL
}

// kubeconfigResult is the output of -o json.
type kubeconfigResult struct {
	Version  int       `json:"version"`
	Context  string    `json:"context"`
	Server   string    `json:"server"`
	User     string    `json:"user"`
	ReadOnly bool      `json:"readOnly"`
	Expires  time.Time `json:"expires"`
	Files    []string  `json:"files"`
}

func (k *kubeconfigOptions) run(ctx context.Context, s cli.Streams, _ []string) error {
	if err := k.check(); err != nil {
		return err
	}
	servers, err := k.open(s)
	if err != nil {
		return err
	}
	c, issued, err := k.newContext(ctx, s, servers)
	if err != nil {
		return err
	}
	rights, validity := "administrator", "kubectl renews the certificate over SSH"
	if k.readOnly {
		rights = "read-only"
	}
	if k.static {
		validity = "the certificate expires on " + issued.expires.Format("2006-01-02 at 15:04 MST") + ", and cannot be revoked"
	}
	about := fmt.Sprintf("User %s has %s access to %s; %s.\n", k.user, rights, c.Server, validity)
	if k.static && k.path == "" {
		data, err := c.Standalone(s.JSON)
		if err == nil {
			fmt.Fprint(s.Err, about)
			_, err = s.Out.Write(data)
		}
		return err
	}
	files, err := k.merge(ctx, c)
	if err != nil {
		return err
	}
	if s.JSON {
		return s.WriteJSON(kubeconfigResult{1, c.Name, c.Server, k.user, k.readOnly, issued.expires, files})
	}
	_, err = fmt.Fprintf(s.Out, "Switched to context %q in %s.\n%s", c.Name, strings.Join(files, " and "), about)
	return err
}

// newContext obtains a certificate, and caches it for kubectl's first call.
func (k *kubeconfigOptions) newContext(ctx context.Context, s cli.Streams, servers *remote.Cluster) (c kubeconfig.Context, issued issuance, err error) {
	spec := servers.File.Spec
	if c.Name = cmp.Or(k.name, servers.File.Metadata.Name); k.readOnly && k.name == "" {
		c.Name += "-read-only"
	}
	if !k.static {
		if c.Exec, err = k.execCommand(spec.ID); err != nil {
			return c, issued, err
		}
	}
	if issued, err = k.issue(ctx, s, servers); err != nil {
		return c, issued, err
	}
	server := k.server
	if server == nil {
		shared := sharedAPIServer(spec)
		if server, err = parseAPIServer(cmp.Or(shared, issued.Address)); err != nil {
			return c, issued, fmt.Errorf("invalid API server address %q; set one with --server", cmp.Or(shared, issued.Address))
		}
		if shared == "" {
			fmt.Fprintln(s.Err, "note: the cluster has no shared address, so the context uses one control plane. If that server fails, run this command again; to use another address, pass --server")
		}
	}
	c.Server, c.ServerName, c.CA, c.Credential = server.String(), tlsServerName(server, issued.Response), issued.CA, issued.credential
	if k.static {
		return c, issued, nil
	}
	cache, err := k.cache(spec.ID)
	if err == nil {
		err = cache.Put(ctx, issued.credential)
	}
	return c, issued, err
}

// execCommand returns the command that kubectl runs. Its path is absolute, because desktop clients
// have their own PATH. A link in PATH is preferred to its target, which an upgrade may remove.
func (k *kubeconfigOptions) execCommand(id string) ([]string, error) {
	self, selfErr := os.Executable()
	if link, err := exec.LookPath("userdata"); err == nil {
		a, errA := os.Stat(link)
		if b, errB := os.Stat(self); errA == nil && errB == nil && os.SameFile(a, b) {
			self = link
		}
	}
	connection, err := k.args()
	return slices.Concat([]string{self, "credential", "--id=" + id, "--user=" + k.user}, k.scope(), connection), cmp.Or(err, selfErr)
}

func (k *kubeconfigOptions) merge(ctx context.Context, c kubeconfig.Context) (files []string, err error) {
	paths := []string{k.path}
	if k.path == "" {
		if paths, err = kubeconfig.Paths(); err != nil {
			return nil, fmt.Errorf("%w; specify a file with --kubeconfig", err)
		}
	}
	switch files, err = c.Merge(ctx, paths, k.force); {
	case errors.Is(err, kubeconfig.ErrConflict):
		err = cli.Exit(cli.Permission, fmt.Errorf("%w, so nothing was changed; choose another name with --context, or replace the context with --force", err))
	case errors.Is(err, kubeconfig.ErrInvalid):
		err = cli.Exit(cli.Data, fmt.Errorf("%w; fix the file, or specify another with --kubeconfig", err))
	}
	return files, err
}

// sharedAPIServer returns the address that leads to all control planes from outside the cluster, or "".
func sharedAPIServer(spec cluster.Spec) string {
	if e := spec.Kubernetes.Endpoint; e.Address != "" && !e.Local {
		return e.Address
	}
	if ips := spec.Network.ElasticIPs; len(ips) > 0 {
		return ips[0].Address.Addr().String()
	}
	return ""
}

// tlsServerName returns a name that every API server's certificate has, if the URL's host is not in it.
func tlsServerName(server *url.URL, r credential.Response) string {
	if slices.Contains(r.Names, strings.ToLower(server.Hostname())) {
		return ""
	}
	return "kubernetes"
}

// parseAPIServer accepts a host, host:port or an https URL.
func parseAPIServer(text string) (*url.URL, error) {
	if remote.IsHost(text) {
		text = net.JoinHostPort(text, strconv.Itoa(plan.APIServerPort))
	}
	host := strings.TrimSuffix(strings.TrimPrefix(text, "https://"), "/")
	u, err := url.Parse("https://" + host)
	if err == nil {
		_, err = strconv.ParseUint(cmp.Or(u.Port(), "443"), 10, 16)
	}
	if err != nil || u.Host != host || !remote.IsHost(u.Hostname()) {
		return nil, errors.New("expected a host, host:port or https://host:port")
	}
	return u, nil
}
