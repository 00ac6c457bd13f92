package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io/fs"
	"os"
	"regexp"
	"strings"

	"gopkg.in/yaml.v3"

	"github.com/mustermetal/muster/cmd/userdata/internal/iso"
	"github.com/mustermetal/muster/pkg/cli"
	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/input"
	"github.com/mustermetal/muster/pkg/userdata"
)

var showCommand = cli.Command{
	Name: "show", Args: "[FILE] [-o yaml|json]", Words: cli.Any,
	Summary: "print the cluster file contained in user-data, without secrets",
	Help: `Prints the cluster file contained in user-data, with defaults filled in. The input can
be user-data in any format, a cluster file, a server's /etc/muster/cluster.yaml, or a
directory created by render --format dir. The secret is omitted. Passwords, and settings
that may contain them (manifests, the webhook path, containerd settings), are replaced by
` + cluster.Hidden + `. If FILE is omitted or is -, standard input is read.

Examples:
  userdata show user-data
  userdata show < user-data | userdata check -f -
  userdata show -o json user-data | jq -r .spec.id
  curl -s http://169.254.169.254/userdata | userdata show

Exit codes: 0 success, 1 the input cannot be read, 64 usage error, 65 the input does not
exist, is not muster user-data, or contains an invalid cluster file.
`,
	Flags: func(set *flag.FlagSet) cli.Run {
		set.String("o", "yaml", "the output `format`: yaml or json")
		return func(_ context.Context, s cli.Streams, names []string) error {
			if len(names) > 1 {
				return cli.Exit(cli.Usage, fmt.Errorf("expected one FILE, got %d", len(names)))
			}
			c, err := readRendered(s, append(names, "-")[0])
			if err != nil {
				return err
			}
			return reveal(s, c)
		}
	},
}

// readRendered reads user-data, the cluster file of a server, or a tree that render
// --format dir made.
func readRendered(s cli.Streams, file string) (cluster.Cluster, error) {
	if info, err := os.Stat(file); err == nil && info.IsDir() {
		c, err := userdata.ParseTree(os.DirFS(file))
		if err != nil {
			return c, cli.Exit(cli.Data, fmt.Errorf("%s: %w", file, err))
		}
		return c, nil
	}
	return readEither(s, file)
}

// readLimited reads a file of limited size, or the user-data in an image from render --format iso.
func readLimited(s cli.Streams, file string, limit int64) (name string, data []byte, err error) {
	name, in := "<stdin>", s.In
	if file != "-" {
		f, err := os.Open(file)
		if errors.Is(err, fs.ErrNotExist) {
			return file, nil, cli.Exit(cli.Data, fmt.Errorf("%s does not exist", file))
		} else if err != nil {
			return file, nil, err
		}
		defer f.Close()
		name, in = file, f
		if inside, err := iso.Open(f, "user-data"); err == nil {
			in = inside
		}
	}
	if data, err = input.Read(name, in, limit); err == nil {
		err = input.CheckValues(name, data)
	}
	return name, data, err
}

// clusterKey begins a cluster file, whichever of its keys is first.
var clusterKey = regexp.MustCompile(`^["']?(apiVersion|kind|metadata|spec|lock|secret)["']?\s*:`)

// isClusterFile says that data is a cluster file itself, or another document like it,
// and not user-data around one: it begins with a key, or with a comment that is not
// cloud-init's.
func isClusterFile(data []byte) bool {
	data = cluster.Text(data)
	var object map[string]json.RawMessage
	if json.Unmarshal(data, &object) == nil {
		return object["ignition"] == nil
	}
	for line := range bytes.Lines(data) {
		text := strings.TrimSpace(string(line))
		switch {
		case strings.HasPrefix(text, "#cloud-config"), strings.HasPrefix(text, "#!"), strings.HasPrefix(text, "MIME-Version"):
			return false
		case text == "", strings.HasPrefix(text, "#"), strings.HasPrefix(text, "%YAML"), text == "---":
			continue
		}
		return clusterKey.MatchString(text)
	}
	return false
}

// reveal prints a cluster file without its secrets.
func reveal(s cli.Streams, c cluster.Cluster) error {
	pins := len(c.Lock)
	c = cluster.Shown(c)
	c.Lock = nil // a file of its own, as the secret is
	data, err := cluster.Marshal(c)
	if err != nil {
		return err
	}
	if s.JSON {
		var doc any
		if err := yaml.Unmarshal(data, &doc); err != nil {
			return err
		}
		return s.WriteJSON(doc)
	}
	fmt.Fprintf(s.Out, "# Cluster file from this user-data. The secret is omitted, and passwords are shown as %s.\n", cluster.Hidden)
	if pins > 0 {
		fmt.Fprintf(s.Out, "# The user-data also pins %s from the lock file.\n", count(pins, "artifact"))
	}
	_, err = s.Out.Write(data)
	return err
}
