package main

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"flag"
	"fmt"
	"io/fs"
	"net/netip"
	"os"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/mustermetal/muster/cmd/userdata/internal/scaffold"
	"github.com/mustermetal/muster/pkg/cli"
	"github.com/mustermetal/muster/pkg/cluster"
)

var initCommand = cli.Command{
	Name: "init", Args: "NAME [--inventory FILE] [--vip ADDRESS] [--pool FIRST-LAST] [--platform NAME] [--ssh-key FILE] [...]", Words: cli.Any,
	Summary: "create a commented cluster file and a secret",
	Help: `Creates three files. cluster.yaml is a commented cluster file with a new random ID.
NAME.secret (0600) contains the secret that servers use to form the cluster.
NAME.invite-key (0600) contains the key that signs invitations for servers added later.
The command never prompts or overwrites a file.

With --inventory, the servers are read from a CSV file, and the pod and Service ranges
are chosen to avoid the servers' networks. The mac and role columns are optional:

  name,address,mac,role
  cp1,10.20.0.11/24,52:54:00:12:34:01,control-plane
  w1,10.20.0.21/24,52:54:00:12:34:02,worker

If the servers share a subnet, --vip gives the API server an address that moves between
the control planes, and --pool provides addresses for LoadBalancer Services. Without --vip
or --endpoint, servers reach the API server by a cluster-local name. If the inventory has
only public addresses, the firewall admits only members, and pod traffic is encrypted.

With --platform, cluster.yaml includes the settings for that platform. Without any of these
flags, it describes a rack with Packet metadata and BGP. Lines that you must edit are
marked CHANGE.

Examples:
  userdata init lab --inventory servers.csv --vip 10.20.0.50 --pool 10.20.0.200-10.20.0.220
  userdata init lab --inventory servers.csv --ssh-key ~/.ssh/id_ed25519.pub --serve 10.20.0.5:8080
  userdata init prod --platform openstack --servers 9 --endpoint api.example.net:6443
  userdata init solo --platform nocloud --servers 1 --pool nodes --dir clusters/solo
  userdata init k8s-bgp

Exit codes: 0 success, 1 a file cannot be written, 64 usage error, 65 a file already exists,
or the inventory or an SSH key is invalid or missing.
`,
	Flags: func(set *flag.FlagSet) cli.Run {
		dir := set.String("dir", ".", "the `directory` to write to, created if missing")
		options := siteFlags(set)
		return func(_ context.Context, s cli.Streams, names []string) error {
			if len(names) != 1 {
				return cli.Exit(cli.Usage, fmt.Errorf("expected one cluster NAME, got %d; for example: userdata init k8s-bgp", len(names)))
			}
			o, err := options(s)
			if err != nil {
				return err
			}
			o.Name = strings.ToLower(names[0])
			return initialise(s, *dir, o)
		}
	},
}

// initialise writes all files, or none.
func initialise(s cli.Streams, dir string, o scaffold.Options) (err error) {
	if o.ID, err = cluster.NewID(rand.Reader); err != nil {
		return err
	}
	secret, err := cluster.NewSecret(rand.Reader)
	if err != nil {
		return err
	}
	file, err := scaffold.New(o)
	if err != nil {
		return cli.Exit(cli.Usage, err)
	}
	c, warnings, err := parseGenerated(file.Text, o)
	if err != nil {
		return err
	}
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	spec, key := filepath.Join(dir, "cluster.yaml"), filepath.Join(dir, o.Name+".secret")
	// The secret first: a cluster file without one looks complete, the other way
	// round does not.
	if err := create(key, []byte(secret.Reveal()+"\n"), 0o600); err != nil {
		return err
	}
	inviteKey := filepath.Join(dir, o.Name+inviteSuffix)
	public, err := newInviteKey(inviteKey)
	if err != nil {
		return errors.Join(err, os.Remove(key))
	}
	text := bytes.Replace(file.Text, []byte("# inviters: [] # `userdata inviter` prints a key"), fmt.Appendf(nil, "inviters: [%q] # the public half of %s", public, o.Name+inviteSuffix), 1)
	if err := create(spec, text, 0o644); err != nil {
		return errors.Join(err, os.Remove(key), os.Remove(inviteKey))
	}
	for _, warning := range append(file.Warnings, warnings...) {
		fmt.Fprintf(s.Err, "userdata init: warning: %s\n", warning)
	}
	_, err = fmt.Fprintf(s.Out, `wrote %s: %s
wrote %s: the cluster secret; keep it out of version control
wrote %s: the signing key for invitations; keep it private
%s`, spec, remainingEdits(file, c.Spec), key, inviteKey, nextSteps(dir, o, c.Spec))
	return err
}

// parseGenerated validates a generated file, and attributes an error to the argument that caused it.
// The warnings are those about --vip, because the endpoint cannot be changed later.
func parseGenerated(text []byte, o scaffold.Options) (c cluster.Cluster, warnings []string, err error) {
	c, problems := cluster.Parse("cluster.yaml", text)
	badName := cli.Exit(cli.Usage, fmt.Errorf("%q is not a valid cluster name: use at most 63 lower-case letters, digits and hyphens, such as k8s-bgp", o.Name))
	if c.Metadata.Name != o.Name || o.Name == "" {
		return c, nil, badName
	}
	for _, p := range problems {
		if p.Severity != cluster.SeverityError {
			if len(o.VIPs) > 0 && strings.HasPrefix(p.Path, "spec.network.elasticIPs") {
				warnings = append(warnings, fmt.Sprintf("--vip: %s (%s)", p.Message, p.Hint))
			}
			continue
		}
		cause, code, hint := p.Path, cli.Usage, p.Hint
		switch {
		case p.Path == "metadata.name":
			return c, nil, badName
		case strings.HasPrefix(p.Path, "spec.servers."):
			cause = fmt.Sprintf("--servers %d --control-planes %d", c.Spec.Servers.Expect, c.Spec.Servers.ControlPlanes)
		case len(o.VIPs) > 0 && (strings.HasPrefix(p.Path, "spec.kubernetes.endpoint") || strings.HasPrefix(p.Path, "spec.network.elasticIPs")):
			cause, hint = "--vip", "choose an unused address in a subnet that all servers share"
		case strings.HasPrefix(p.Path, "spec.network.loadBalancer"):
			if cause = "--pool"; !strings.HasPrefix(hint, "use ") { // the other hints are edits of the file
				hint = "choose unused addresses in a subnet that all servers share"
			}
		case strings.HasPrefix(p.Path, "spec.kubernetes.endpoint"):
			cause = "--endpoint"
		case strings.HasPrefix(p.Path, "spec.artifacts.mirrors"):
			cause = "--serve"
		case strings.HasPrefix(p.Path, "spec.ssh."):
			cause = "--ssh-key"
		case strings.HasPrefix(p.Path, "spec.static") && o.Inventory != nil:
			cause, code = inventoryRow(p.Path, c.Spec, o), cli.Data
			if len(c.Spec.Kubernetes.Families()) > 1 && strings.Contains(hint, "podSubnets") {
				hint = "add such an address to the inventory, or omit the --pool in that address family"
			}
		}
		return c, nil, cli.Exit(code, fmt.Errorf("%s: %s (%s)", cause, p.Message, hint))
	}
	return c, warnings, nil
}

// inventoryRow names the row from which a path in spec.static was generated.
func inventoryRow(path string, spec cluster.Spec, o scaffold.Options) string {
	var i int
	if _, err := fmt.Sscanf(path, "spec.static[%d]", &i); err == nil && i < len(spec.Static) {
		for _, s := range o.Inventory {
			if s.Name == spec.Static[i].Hostname {
				return fmt.Sprintf("row %d of the inventory (%s)", s.Row, s.Name)
			}
		}
	}
	return "--inventory"
}

func remainingEdits(file scaffold.File, spec cluster.Spec) string {
	switch n := bytes.Count(file.Text, []byte(" # CHANGE\n")); {
	case n == 0:
		return fmt.Sprintf("%s, %s; no edits are needed", count(spec.Servers.Expect, "server"), count(spec.Servers.ControlPlanes, "control plane"))
	case n > 1:
		return "change the lines marked CHANGE"
	}
	return "change the line marked CHANGE"
}

// unquotedPath matches a path that a shell reads as one word.
var unquotedPath = regexp.MustCompile(`^[\w./+:@-]+$`)

// nextSteps lists the commands that lead from the new file to booting servers.
func nextSteps(dir string, o scaffold.Options, spec cluster.Spec) string {
	var text strings.Builder
	if o.Platform == "" && spec.Platform == cluster.PlatformPacket {
		text.WriteString("The file describes a rack with Packet metadata and BGP. For other sites, use --inventory or --platform.\n")
	} else if o.Servers == 0 && o.Inventory == nil {
		fmt.Fprintf(&text, "The file assumes %d servers. If you have another number, set spec.servers.expect (--servers), or the cluster may not form.\n", spec.Servers.Expect)
	}
	if a, _ := spec.Kubernetes.Endpoint.Addr(); spec.Kubernetes.Endpoint.External && a.IsPrivate() {
		text.WriteString("Your load balancer must provide the endpoint. For an address that muster moves between the control planes, use --vip instead of --endpoint.\n")
	}
	if spec.Kubernetes.Endpoint.Local && spec.Servers.ControlPlanes > 1 && spec.Network.NodeAddress != cluster.AddressPublic {
		text.WriteString("The endpoint is a cluster-local name. To give clients outside the cluster one address that fails over, use --vip; see docs/network.md.\n")
	}
	if len(o.SSHKeys) == 0 {
		text.WriteString("No SSH key was added. Unless your image or provider installs one, set spec.ssh.authorizedKeys (--ssh-key).\n")
	}
	if o.AgentFrom == cluster.AgentFromLocal && o.Serve == "" {
		text.WriteString("This is a development build, so its agent is not published. Provide the agent with userdata serve (--serve) or userdata render --format iso, or include it in the server image.\n")
	}
	text.WriteString("next:\n")
	if !unquotedPath.MatchString(dir) {
		dir = "'" + strings.ReplaceAll(dir, "'", `'\''`) + "'"
	}
	if filepath.Clean(dir) != "." {
		text.WriteString("  cd " + dir + "\n")
	}
	checkArgs, renderArgs := "", " > user-data"
	// The entries of many servers and the lock do not fit the default size limit.
	if many := len(o.Inventory) > 10; many && spec.Platform == cluster.PlatformStatic {
		checkArgs, renderArgs = " --limit nocloud", " --per-server spec --output-dir user-data"
	} else if many {
		checkArgs, renderArgs = " --limit nocloud", " --format mime > user-data"
	}
	fmt.Fprintf(&text, "  userdata lock\n  userdata check%s\n  userdata render%s\n", checkArgs, renderArgs)
	if _, err := netip.ParseAddrPort(o.Serve); err == nil {
		text.WriteString("  userdata serve\n")
	} else if o.Serve != "" {
		text.WriteString("  userdata serve --listen " + o.Serve + "\n")
	}
	return text.String()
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
