package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"slices"
	"strconv"

	"github.com/mustermetal/muster/pkg/cli"
	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/layout"
	"github.com/mustermetal/muster/pkg/member"
	"github.com/mustermetal/muster/pkg/userdata"
)

var renderCommand = cli.Command{
	Name: "render", Args: "[-f FILE] [--lock FILE] [--secret FILE] [--api-token FILE] [--format FORMAT] [--join --ca HASH [--for TIME --servers N]] [...] > user-data", Words: cli.Any,
	Summary: "print the user-data that servers boot with",
	Help: `Prints user-data: the cluster file with the secret, the fetch script, and the units.
Paste it into the provider's form or pass it to a command line. It is the same for
every server and in every run. It contains the secret: keep it where only you can
read it.

Formats, all with the same result on the server:
  cloud-config  for cloud-init
  script        POSIX sh, if cloud-init lacks modules or something else runs scripts
  mime          the cloud-config compressed, for small limits; also cloud-init
  ignition      Ignition 3.4, for Flatcar, Fedora CoreOS and other systems without cloud-init
  dir           the files themselves, for an image: bootstrap bake --user-data DIR

Binaries are installed below a prefix: /usr/local or, with ignition, /opt, because
Flatcar's /usr is read-only. Change it with --prefix. For an image made with bootstrap
bake, use the prefix that bake used.

User-data can also be made for one role (--role), for one server (--server), or for
each server of a list (--per-server), written to files in --output-dir or, as one
JSON object per line, to standard output. All these servers vote together. Their
user-data differs only in who may become a control plane and, with platform static,
in the server's own description.

With discovery by packetAPI it also contains the API's token, from --api-token or
NAME.api-token beside the cluster file. Make the token read-only.

With --join it is for servers that join a formed cluster: they never vote, and accept
only the cluster with that CA. Founding servers boot without it. Where the door is
closed (spec.servers.enrol), --for and --servers add an invitation, signed with
NAME.invite-key; each run makes a new one, which servers of --per-server share.

Examples:
  userdata render > user-data
  userdata render --format ignition --limit nocloud > config.ign
  userdata render --format ignition --prefix /usr/local > config.ign      # for Fedora CoreOS alone
  userdata render --per-server servers.txt --output-dir out
  userdata render --per-server servers.txt | jq -r 'select(.server == "cp1").userData'
  userdata render --join --ca sha256:HEX > join-user-data   # bootstrap status -o json shows caHash
  userdata render --join --ca sha256:HEX --role worker --for 48h --servers 5 > join-user-data
  userdata render -f - --secret /run/secrets/k8s-bgp < cluster.yaml > user-data

Exit codes: 0 done, 1 a file cannot be read or written, or the secret store failed, 64 wrong
command line, 65 the cluster file, the lock file or the secret is wrong or missing, or the
user-data is too large.
`,
	Flags: func(set *flag.FlagSet) cli.Run {
		var r renderFlags
		file, lock := fileFlag(set), lockFlag(set)
		set.StringVar(&r.secret, "secret", "", "the `file` with the secret (default: NAME.secret beside the cluster file)")
		set.StringVar(&r.token, "api-token", "", "the `file` with the token of discovery by packetAPI (default: NAME.api-token beside the cluster file)")
		set.StringVar(&r.identity, "identity", "", "the `file` with the age identity that decrypts a secret named *.age")
		set.StringVar(&r.format, "format", string(userdata.CloudConfig), "the `format`: cloud-config, script, mime, ignition or dir")
		set.StringVar(&r.prefix, "prefix", "", "the `directory` to install binaries below: /usr/local or /opt (default: /opt with ignition, else /usr/local)")
		limit := limitFlag(set)
		set.BoolVar(&r.join, "join", false, "for servers that join a formed cluster; needs --ca")
		set.StringVar(&r.ca, "ca", "", "the `hash` of the cluster's CA, sha256: and 64 hex digits; with --join")
		r.invite.flags(set)
		set.StringVar(&r.role, "role", "", "for servers of one role: `ROLE` control-plane or worker")
		set.StringVar(&r.server, "server", "", "for the server with this `hostname` only")
		set.StringVar(&r.list, "per-server", "", "for each server in a `file` with lines HOSTNAME [ROLE], or in spec.static: spec")
		set.StringVar(&r.dir, "output-dir", "", "the `directory` to write to, one file per server")
		return func(ctx context.Context, s cli.Streams, names []string) error {
			named, err := file(names)
			if err != nil {
				return err
			}
			r.file, r.lock, r.limit = named, *lock, *limit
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
	ca                      string
	role, server, list, dir string
	invite                  invite
	options                 userdata.Options
}

// check refuses a command line that contradicts itself.
func (r *renderFlags) check() error {
	if err := cmp.Or(checkJoin(r.join, r.ca), r.invite.check(r.join)); err != nil {
		return err
	}
	wrong := func(format string, args ...any) error { return cli.Exit(cli.Usage, fmt.Errorf(format, args...)) }
	formats := append(slices.Clone(userdata.Formats), userdata.Tree)
	r.options.Format = userdata.Format(r.format)
	r.options.Prefix = cmp.Or(layout.Prefix(r.prefix), r.options.Format.Prefix())
	switch tree := r.options.Format == userdata.Tree; {
	case !slices.Contains(formats, r.options.Format):
		return wrong("--format %q: expected one of %v", r.format, formats)
	case !slices.Contains(layout.Prefixes, r.options.Prefix):
		return wrong("--prefix %q: expected one of %v", r.prefix, layout.Prefixes)
	case tree && r.dir == "":
		return wrong("--format dir needs --output-dir, the directory to create the tree in")
	case tree && r.list != "":
		return wrong("--format dir makes one tree; select the server with --server, or remove --per-server")
	case !tree && r.dir != "" && r.list == "":
		return wrong("--output-dir needs --per-server or --format dir; a single user-data goes to standard output")
	case r.list != "" && (r.server != "" || r.role != ""):
		return wrong("--per-server lists the servers and their roles; remove --server and --role")
	case r.role != "" && !isRole(member.Role(r.role)):
		return wrong("--role %q: expected control-plane or worker", r.role)
	case r.server != "" && !hostname.MatchString(r.server):
		return wrong("--server %q is not a hostname: use letters, digits, hyphens and dots", r.server)
	}
	var err error
	r.options.Platform, err = limited(r.limit)
	return err
}

func limitFlag(set *flag.FlagSet) *string {
	return set.String("limit", userdata.Any.Name, "the maximum `size` in bytes, or a platform whose limit applies, such as ec2 or openstack")
}

// limited is the platform that --limit means.
func limited(limit string) (userdata.Platform, error) {
	if n, err := strconv.Atoi(limit); err == nil && n > 0 {
		return userdata.AtMost(n), nil
	}
	p, err := userdata.PlatformNamed(limit)
	if err != nil {
		return p, cli.Exit(cli.Usage, fmt.Errorf("--limit: expected a number of bytes, or a platform: %w", err))
	}
	return p, nil
}

// checkJoin refuses a command line that asks for joining user-data by half.
func checkJoin(join bool, ca string) error {
	const where = "bootstrap status -o json on a server of the cluster shows it as caHash"
	switch {
	case !join && ca != "":
		return cli.Exit(cli.Usage, errors.New("--ca identifies the cluster that servers join: add --join, or remove --ca for founding servers"))
	case join && ca == "":
		return cli.Exit(cli.Usage, errors.New("--join needs --ca, the hash of the cluster's CA; "+where))
	case join && !cluster.IsCAHash(ca):
		return cli.Exit(cli.Usage, fmt.Errorf("--ca %q: expected sha256: and 64 lower-case hex digits; %s", ca, where))
	}
	return nil
}

// joining makes a cluster file that of servers which join the cluster with this CA.
func joining(c *cluster.Cluster, file, ca string) error {
	switch was := c.Spec.Join.CA; {
	case was != "" && was != ca:
		return cli.Exit(cli.Data, fmt.Errorf("%s joins the cluster with CA %s (spec.join.ca), but --ca is %s, another cluster: correct one of them", file, was, ca))
	case len(c.Spec.Discovery) == 0:
		return cli.Exit(cli.Data, fmt.Errorf("%s has no spec.discovery, and a server that joins must find the cluster: list private addresses of its servers there", file))
	}
	c.Spec.Join.CA = ca
	return nil
}

// render writes user-data where the flags say.
func render(ctx context.Context, s cli.Streams, r renderFlags) error {
	c, problems, err := load(s, r.file, r.lock, r.join)
	if err != nil {
		return err
	}
	if show(s.Err, problems) > 0 {
		return errReported
	}
	for _, a := range c.Spec.Addons {
		if cluster.IsHidden(a.Inline) {
			return cli.Exit(cli.Data, fmt.Errorf("add-on %s of %s is %s, a placeholder for manifests that were hidden when the cluster file was printed: put the manifests back", a.Name, r.file, cluster.Hidden))
		}
	}
	if key := c.Spec.Upkeep.Snapshots.S3.SecretAccessKey; key == cluster.Hidden {
		return cli.Exit(cli.Data, fmt.Errorf("the secretAccessKey in %s is %s, a placeholder from when the cluster file was printed: put the key back", r.file, cluster.Hidden))
	} else if key != "" {
		fmt.Fprintln(s.Err, "warning: the key for S3 is in this user-data, which the provider and every server can read: let it do nothing but put objects, or use secretName")
	}
	if r.ca != "" {
		if err := joining(&c, r.file, r.ca); err != nil {
			return err
		}
	}
	if err := r.read(ctx, s, r.file, &c); err != nil {
		return err
	}
	if err := r.invite.sign(s, r, &c); err != nil {
		return err
	}
	warnOfReaders(s.Err, c)
	one := userdata.Server{Name: r.server, Role: member.Role(r.role)}
	if r.list == "" {
		if r.options.Format == userdata.Tree {
			return writeTree(r.dir, c, one, r.options.Prefix)
		}
		data, err := renderOne(c, one, r.options)
		if err != nil {
			return err
		}
		_, err = s.Out.Write(data)
		return err
	}
	servers, err := readServers(s, r.list, c)
	if err != nil {
		return err
	}
	noteServers(s.Err, servers, c.Spec)
	if r.dir != "" {
		return writeFiles(r.dir, c, servers, r.options)
	}
	return writeLines(s.Out, c, servers, r.options)
}
