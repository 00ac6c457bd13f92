package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/mustermetal/muster/cmd/userdata/internal/inventory"
	"github.com/mustermetal/muster/pkg/cli"
	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/input"
	"github.com/mustermetal/muster/pkg/layout"
	"github.com/mustermetal/muster/pkg/member"
	"github.com/mustermetal/muster/pkg/userdata"
)

var renderCommand = cli.Command{
	Name: "render", Args: "[-f FILE] [--lock FILE] [--secret FILE] [--api-token FILE] [--format FORMAT] [--join [--ca HASH] [--for TIME --servers N]] [...] > user-data", Words: cli.Any,
	Summary: "print the user-data that servers boot with",
	Help: `Prints user-data, which contains the cluster file with the secret, the fetch script
and the systemd units. Paste it into your provider's web form or pass it to their CLI.
The output is deterministic, and the same for every server. It contains the secret, so
store it where only you can read it.

All formats produce the same result on the server:
  cloud-config  for cloud-init
  script        POSIX sh, for other provisioning tools, or a minimal cloud-init
  mime          compressed cloud-config, for cloud-init on platforms with small size limits
  ignition      Ignition 3.4, for Flatcar, Fedora CoreOS and other systems without cloud-init
  dir           a directory tree, for an image: bootstrap bake --user-data DIR
  iso           a NoCloud disk that includes the agent, for virtual media or a USB stick

Use --with to merge your own cloud-config into the cloud-config, mime or iso format. Lists
are combined, and your runcmd commands run before muster starts.

Binaries are installed under /usr/local, or under /opt with ignition because Flatcar's
/usr is read-only. Use --prefix to change this. For an image built with bootstrap bake,
use the same prefix in both commands.

You can also render user-data for one role (--role), for one server (--server), or for
each server in a list (--per-server). Per-server output is written to files in
--output-dir, or to standard output as one JSON object per line. All servers still take
part in the same vote. Their user-data differs only in control plane eligibility and,
on the static platform, in each server's metadata.

With packetAPI discovery, the user-data also contains the API token, read from
--api-token or from NAME.api-token next to the cluster file. Use a read-only token.

Use --join for servers that join an existing cluster. They never vote, and only join the
cluster with the given CA. Without --ca, the hash is read from spec.join.ca, or from a
server over SSH. Do not use --join for the servers that form the cluster. If the
join policy is closed (spec.servers.enrol), --for and --servers add an invitation signed
with NAME.invite-key. Each run creates a new invitation. With --per-server, all listed
servers share that invitation.

Examples:
  userdata render > user-data
  userdata render --format ignition --limit nocloud > config.ign
  userdata render --format ignition --prefix /usr/local > config.ign      # Fedora CoreOS only
  userdata render --with site.yaml > user-data
  userdata render --format iso > cidata.iso
  userdata render --format iso --per-server spec --output-dir out
  userdata render --per-server servers.txt --output-dir out
  userdata render --per-server servers.txt | jq -r 'select(.server == "cp1").userData'
  userdata render --join > join-user-data
  userdata render --join --ca sha256:HEX --role worker --for 48h --servers 5 > join-user-data
  userdata render -f - --secret /run/secrets/k8s-bgp < cluster.yaml > user-data

Exit codes: 0 success, 1 a file cannot be read, written or downloaded, or the secret store
failed, 64 usage error, 65 the cluster file, lock file, secret or --with file is invalid
or missing, or the user-data is too large.
`,
	Flags: func(set *flag.FlagSet) cli.Run {
		var r renderFlags
		file := r.commonFlags(set)
		set.StringVar(&r.format, "format", string(userdata.CloudConfig), "the `format`: cloud-config, script, mime, ignition, dir or iso")
		limit := limitFlag(set)
		set.StringVar(&r.role, "role", "", "render for servers with this `ROLE`: control-plane or worker")
		set.StringVar(&r.server, "server", "", "render only for the server with this `hostname`")
		set.StringVar(&r.list, "per-server", "", "render for each server in this `file` (one HOSTNAME [ROLE] per line, or a CSV file with a header), or pass \"spec\" to use spec.static")
		set.StringVar(&r.dir, "output-dir", "", "the `directory` to write to, one file per server")
		return func(ctx context.Context, s cli.Streams, names []string) error {
			named, err := file(names)
			if err != nil {
				return err
			}
			r.file, r.limit, r.seed = named, *limit, r.format == formatISO
			explicit := false
			set.Visit(func(f *flag.Flag) { explicit = explicit || f.Name == "limit" })
			if r.seed && !explicit {
				r.limit = noCloudLimit
			}
			if err := r.check(); err != nil {
				return err
			}
			return render(ctx, s, r)
		}
	},
}

// renderFlags are the flags of render as they were given.
type renderFlags struct {
	file, lock string
	secretFiles
	format, prefix, limit   string
	join                    bool
	conn                    *connection // for finding the CA hash
	ca                      string
	role, server, list, dir string
	invite                  invite
	options                 userdata.Options
	withFiles               []string
	with                    []userdata.CloudConfigFile // the content of withFiles
	seed                    bool                       // the user-data is for a NoCloud seed
	from                    string
	dns                     []netip.Addr
}

// commonFlags declares the flags that render and serve share, and returns the result of fileFlag.
func (r *renderFlags) commonFlags(set *flag.FlagSet) func(names []string) (string, error) {
	set.StringVar(&r.secret, "secret", "", "the secret `file` (default: NAME.secret next to the cluster file)")
	set.StringVar(&r.token, "api-token", "", "the token `file` for packetAPI discovery (default: NAME.api-token next to the cluster file)")
	set.StringVar(&r.identity, "identity", "", "the age identity `file` used to decrypt a secret named *.age")
	set.StringVar(&r.prefix, "prefix", "", "the `directory` to install binaries under: /usr/local or /opt (default: /opt with ignition, otherwise /usr/local)")
	set.BoolVar(&r.join, "join", false, "render for servers that join an existing cluster")
	set.StringVar(&r.ca, "ca", "", "the cluster CA `hash`: sha256: followed by 64 hex digits; requires --join (default: read from a server over SSH)")
	r.conn = sshFlags(set)
	r.invite.flags(set)
	set.StringVar(&r.from, "from", "", "read pinned files from this `directory` instead of their URLs")
	set.Func("with", "a cloud-config `file` to merge into the user-data; can be repeated", func(file string) error {
		r.withFiles = append(r.withFiles, file)
		return nil
	})
	set.Func("dns", "a name server `address` for NoCloud seeds with a static network configuration; can be repeated", func(text string) error {
		addresses := strings.Fields(strings.NewReplacer(",", " ", ";", " ").Replace(text))
		if len(addresses) == 0 {
			return errors.New("expected an IP address")
		}
		for _, address := range addresses {
			a, err := netip.ParseAddr(address)
			if err != nil {
				return errors.New("expected an IP address, or several separated by commas")
			}
			r.dns = append(r.dns, a)
		}
		return nil
	})
	file, lock := fileFlag(set), lockFlag(set)
	return func(names []string) (string, error) {
		r.lock = *lock
		return file(names)
	}
}

// renderFormats are the values of --format.
var renderFormats = slices.Concat(userdata.Formats, []userdata.Format{userdata.Tree, formatISO})

// check refuses a command line that contradicts itself.
func (r *renderFlags) check() error {
	r.ca, r.role = cli.CAHash(r.ca), string(inventory.Role(r.role))
	if err := cmp.Or(checkJoin(r.join, r.ca), r.invite.check(r.join)); err != nil {
		return err
	}
	wrong := func(format string, args ...any) error { return cli.Exit(cli.Usage, fmt.Errorf(format, args...)) }
	r.options.Format = userdata.Format(r.format)
	r.options.Prefix = cmp.Or(layout.Prefix(r.prefix), r.options.Format.Prefix())
	disk := r.format == formatISO
	if disk {
		r.options.Format = userdata.CloudConfig
	}
	switch tree := r.options.Format == userdata.Tree; {
	case !slices.Contains(renderFormats, r.options.Format):
		return wrong("--format %q: expected one of %v", r.format, renderFormats)
	case len(r.withFiles) > 0 && r.options.Format != userdata.CloudConfig && r.options.Format != userdata.MIME:
		return wrong("--format %s cannot include a cloud-config: use --format cloud-config, mime or iso, or remove --with", r.format)
	case !r.seed && (r.from != "" || len(r.dns) > 0):
		return wrong("--from and --dns require --format iso")
	case disk && r.list != "" && r.dir == "":
		return wrong("--format iso with --per-server requires --output-dir, the directory to write the images to")
	case disk && r.dir == "" && stdoutIsTerminal():
		return wrong("--format iso writes binary data, but standard output is a terminal: redirect the output to a file, such as cidata.iso")
	case !slices.Contains(layout.Prefixes, r.options.Prefix):
		return wrong("--prefix %q: expected one of %v", r.prefix, layout.Prefixes)
	case tree && r.dir == "":
		return wrong("--format dir requires --output-dir, the directory to create the tree in")
	case tree && r.list != "":
		return wrong("--format dir creates a single tree; select a server with --server, or remove --per-server")
	case !tree && r.dir != "" && r.list == "":
		return wrong("--output-dir requires --per-server or --format dir; otherwise user-data is written to standard output")
	case r.list != "" && (r.server != "" || r.role != ""):
		return wrong("--per-server already lists the servers and their roles; remove --server and --role")
	case r.role != "" && !isRole(member.Role(r.role)):
		return wrong("--role %q: expected control-plane or worker", r.role)
	case r.server != "" && !hostname.MatchString(r.server):
		return wrong("--server %q is not a valid hostname: use letters, digits, hyphens and dots", r.server)
	}
	var err error
	r.options.Platform, err = limited(r.limit)
	return err
}

func limitFlag(set *flag.FlagSet) *string {
	return set.String("limit", userdata.Any.Name, "the maximum `size`, such as 16384 or 16KiB, or a platform whose limit applies, such as ec2 or openstack")
}

// limited is the platform that --limit means.
func limited(limit string) (userdata.Platform, error) {
	if n, err := input.Size(limit); err == nil && n > 0 {
		return userdata.AtMost(int(n)), nil
	}
	p, err := userdata.PlatformNamed(limit)
	if err != nil {
		return p, cli.Exit(cli.Usage, fmt.Errorf("--limit: expected a size, such as 16384 or 16KiB, or a platform: %w", err))
	}
	return p, nil
}

// checkJoin refuses a command line that asks for joining user-data by half.
func checkJoin(join bool, ca string) error {
	const where = "see the caHash field in the output of bootstrap status -o json on any server in the cluster"
	switch {
	case !join && ca != "":
		return cli.Exit(cli.Usage, errors.New("--ca requires --join: add --join, or remove --ca for founding servers"))
	case ca != "" && !cluster.IsCAHash(ca):
		return cli.Exit(cli.Usage, fmt.Errorf("--ca %q: expected sha256: and 64 hex digits; %s", ca, where))
	}
	return nil
}

// joining makes a cluster file that of servers which join the cluster with this CA.
func joining(c *cluster.Cluster, file, ca string) error {
	switch was := c.Spec.Join.CA; {
	case was != "" && was != ca:
		return cli.Exit(cli.Data, fmt.Errorf("%s specifies the cluster with CA %s (spec.join.ca), but --ca is %s: correct one of them", file, was, ca))
	case len(c.Spec.Discovery) == 0:
		return cli.Exit(cli.Data, fmt.Errorf("%s has no spec.discovery, which joining servers need to find the cluster: add the private addresses of existing servers", file))
	}
	c.Spec.Join.CA = ca
	return nil
}

// load reads the cluster with its secrets, and the files in --with.
func (r *renderFlags) load(ctx context.Context, s cli.Streams) (cluster.Cluster, error) {
	c, problems, err := loadForServers(s, r.file, r.lock, r.join)
	if err != nil {
		return c, err
	}
	if show(s.Err, problems) > 0 {
		return c, errReported
	}
	for _, a := range c.Spec.Addons {
		if cluster.IsHidden(a.Inline) {
			return c, cli.Exit(cli.Data, fmt.Errorf("add-on %s in %s is %s, a placeholder for redacted manifests: restore the original manifests", a.Name, r.file, cluster.Hidden))
		}
	}
	if key := c.Spec.RedactedPassword(); key != "" {
		return c, cli.Exit(cli.Data, fmt.Errorf("%s in %s contains %s, a placeholder for a redacted value: restore the original credentials", key, r.file, cluster.Hidden))
	}
	if key := c.Spec.Upkeep.Snapshots.S3.SecretAccessKey; key == cluster.Hidden {
		return c, cli.Exit(cli.Data, fmt.Errorf("the secretAccessKey in %s is %s, a placeholder for a redacted value: restore the original key", r.file, cluster.Hidden))
	} else if key != "" {
		fmt.Fprintln(s.Err, "warning: this user-data contains the S3 key, which the provider and every server can read: restrict the key to s3:PutObject and s3:AbortMultipartUpload, or use secretName")
	}
	if r.join {
		if r.ca = cmp.Or(r.ca, c.Spec.Join.CA); r.ca == "" {
			if r.ca, err = findCA(ctx, s, r.conn, c); err != nil {
				return c, cli.Exit(cli.Usage, fmt.Errorf("--join requires --ca, because the cluster CA hash cannot be read from a server: %w", err))
			}
		}
		if err := joining(&c, r.file, r.ca); err != nil {
			return c, err
		}
	}
	if err := r.read(ctx, s, r.file, &c); err != nil {
		return c, err
	}
	if err := r.invite.sign(s, *r, &c); err != nil {
		return c, err
	}
	warnOfReaders(s.Err, c)
	total := 0
	for _, file := range r.withFiles {
		name, data, err := readLimited(s, file, input.MaxDocument)
		if total += len(data); total > input.MaxDocument {
			err = fmt.Errorf("%s %w of %s for all --with files together", name, input.ErrTooLarge, input.FormatSize(input.MaxDocument))
		}
		if err != nil {
			return c, fmt.Errorf("--with: %w", err)
		}
		r.with = append(r.with, userdata.CloudConfigFile{Name: name, Data: data})
	}
	return c, nil
}

// render writes user-data where the flags say.
func render(ctx context.Context, s cli.Streams, r renderFlags) error {
	c, err := r.load(ctx, s)
	if err != nil {
		return err
	}
	warnOfImage(s.Err, c, r.format)
	noteServe(s.Err, c.Spec.Agent, r.format)
	servers := []userdata.Server{{Name: r.server, Role: member.Role(r.role)}}
	if r.list != "" {
		if servers, err = readServers(s, r.list, c); err != nil {
			return err
		}
		noteServers(s.Err, servers, c.Spec)
	}
	switch {
	case r.format == formatISO:
		return r.writeISOs(ctx, s, c, servers)
	case r.options.Format == userdata.Tree:
		return writeTree(r.dir, c, servers[0], r.options.Prefix)
	case r.dir != "":
		return r.writeFiles(c, servers)
	case r.list != "":
		return r.writeLines(s.Out, c, servers)
	}
	data, err := r.renderOne(c, servers[0])
	if err != nil {
		return err
	}
	_, err = s.Out.Write(data)
	return err
}
