package main

import (
	"context"
	"crypto/rand"
	"errors"
	"flag"
	"fmt"
	"io/fs"
	"math"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/mustermetal/muster/pkg/cli"
	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/invitation"
	"github.com/mustermetal/muster/pkg/member"
)

// inviteSuffix ends the name of the key's file, beside the cluster file.
const inviteSuffix = ".invite-key"

var inviterCommand = cli.Command{
	Name: "inviter", Args: "[-f FILE] [--invite-key FILE]", Words: cli.Any,
	Summary: "print your public invitation key, creating the key if needed",
	Help: `Prints the public part of the key that userdata render --join --for uses to sign
invitations. Add the public key to spec.servers.enrol.inviters, then run bootstrap apply
to update a running cluster. If NAME.invite-key does not exist next to the cluster file,
it is created (0600). The private key is never included in user-data. For a new cluster,
userdata init creates the key and adds the public key to the cluster file.

Examples:
  userdata inviter
  userdata inviter --invite-key ~/keys/anna.invite-key     # one key per operator

Exit codes: 0 success, 1 a file cannot be read or written, 64 usage error, 65 the
cluster file or key is invalid.
`,
	Flags: func(set *flag.FlagSet) cli.Run {
		file := fileFlag(set)
		var i invite
		var secrets secretFiles
		i.keyFlag(set)
		set.StringVar(&secrets.identity, "identity", "", "the age identity `file` used to decrypt a key named *.age")
		return func(_ context.Context, s cli.Streams, names []string) error {
			named, err := file(names)
			if err != nil {
				return err
			}
			return i.printPublic(s, named, secrets)
		}
	},
}

// invite is what the flags say of an invitation.
type invite struct {
	key     string
	lasts   time.Duration
	servers int
}

func (i *invite) keyFlag(set *flag.FlagSet) {
	set.StringVar(&i.key, "invite-key", "", "the invitation key `file` (default: NAME"+inviteSuffix+" next to the cluster file)")
}

func (i *invite) flags(set *flag.FlagSet) {
	i.keyFlag(set)
	cli.DurationVar(set, &i.lasts, "for", 0, "add an invitation that expires after this `time`, such as 48h or 2d; requires --join and --servers")
	set.IntVar(&i.servers, "servers", 0, "the `number` of servers that the invitation admits")
}

// longestInvitation is a year: one without an end is the secret again.
const longestInvitation = 366 * 24 * time.Hour

func (i invite) check(join bool) error {
	switch {
	case i == invite{}:
		return nil
	case !join || i.lasts == 0 || i.servers == 0:
		return cli.Wrong(errors.New("an invitation requires --join, --for and --servers, such as --join --ca HASH --for 48h --servers 5"))
	case i.lasts < time.Second || i.lasts > longestInvitation:
		return cli.Wrong(fmt.Errorf("--for %s: must be between 1s and %.0fh", i.lasts, longestInvitation.Hours()))
	case i.servers < 1 || i.servers > math.MaxUint16:
		return cli.Wrong(fmt.Errorf("--servers %d: must be between 1 and %d", i.servers, math.MaxUint16))
	}
	return nil
}

func (i invite) path(file, name string) string {
	if i.key != "" {
		return i.key
	}
	return filepath.Join(filepath.Dir(file), name+inviteSuffix)
}

func readInviteKey(path string, secrets secretFiles) (key cluster.Secret, public string, err error) {
	if key, err = secrets.readSecret(path, "create it with userdata inviter, or specify another file with --invite-key", cluster.ParseSecret); err == nil {
		public, err = invitation.Public(key.Reveal())
	}
	return key, public, err
}

// newInviteKey writes a key, and returns its public half.
func newInviteKey(path string) (string, error) {
	key, err := cluster.NewSecret(rand.Reader)
	if err != nil {
		return "", err
	}
	if err := create(path, []byte(key.Reveal()+"\n"), 0o600); err != nil {
		return "", err
	}
	return invitation.Public(key.Reveal())
}

func (i invite) printPublic(s cli.Streams, file string, secrets secretFiles) (err error) {
	path, public := i.key, ""
	if path == "" {
		c, problems, err := load(s, file, "", true)
		if err != nil {
			return err
		}
		if c.Metadata.Name == "" && show(s.Err, problems) > 0 {
			return errReported
		}
		path = i.path(file, c.Metadata.Name)
	}
	if _, missing := os.Stat(path); !errors.Is(missing, fs.ErrNotExist) {
		_, public, err = readInviteKey(path, secrets)
	} else if public, err = newInviteKey(path); err == nil {
		fmt.Fprintf(s.Err, "wrote %s: keep it out of version control, and add this public key to spec.servers.enrol.inviters:\n", path)
	}
	if err == nil {
		_, err = fmt.Fprintln(s.Out, public)
	}
	return err
}

// sign adds the invitation to joining user-data, or says what servers without one will do.
func (i invite) sign(s cli.Streams, r renderFlags, c *cluster.Cluster) error {
	enrol := c.Spec.Servers.Enrol
	if i.lasts == 0 {
		if enrol.By == cluster.EnrolKnown && c.Spec.Join.CA != "" && c.Spec.Join.Invitation == "" {
			fmt.Fprintln(s.Err, "note: this user-data has no invitation, so new hardware must be approved with bootstrap approve; to add one, use --for 48h --servers 5")
		}
		return nil
	}
	path := i.path(r.file, c.Metadata.Name)
	key, public, err := readInviteKey(path, r.secretFiles)
	switch {
	case err != nil:
		return err
	case enrol.By != cluster.EnrolKnown:
		return cli.Exit(cli.Data, fmt.Errorf("the join policy in %s is open, so an invitation would have no effect: set spec.servers.enrol.by: known, or remove --for and --servers", r.file))
	case !slices.Contains(enrol.Inviters, public):
		return cli.Exit(cli.Data, fmt.Errorf("the cluster would reject this invitation: add %s, the public key of %s, to spec.servers.enrol.inviters, and run bootstrap apply", public, path))
	}
	one := invitation.Invitation{Until: time.Now().Add(i.lasts).Unix(), Servers: uint16(i.servers), Workers: member.Role(r.role) == member.Worker}
	rand.Read(one.ID[:]) //nolint:errcheck // crypto/rand.Read never fails
	text, err := one.Sign(key.Reveal(), invitation.Cluster{SpecID: c.Spec.ID, CA: c.Spec.Join.CA})
	c.Spec.Join.Invitation = cluster.Secret(text)
	roles := "as workers, or as control planes if the cluster has too few (use --role worker to prevent this)"
	if one.Workers {
		roles = "as workers"
	}
	fmt.Fprintf(s.Err, "note: until %s UTC, anyone with this user-data can add %s %s\n", one.End().Format(time.DateTime), count(i.servers, "server"), roles)
	return err
}
