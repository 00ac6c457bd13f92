package main

import (
	"bufio"
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/mustermetal/muster/cmd/userdata/internal/inventory"
	"github.com/mustermetal/muster/cmd/userdata/internal/seed"
	"github.com/mustermetal/muster/pkg/cli"
	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/input"
	"github.com/mustermetal/muster/pkg/layout"
	"github.com/mustermetal/muster/pkg/member"
	"github.com/mustermetal/muster/pkg/userdata"
)

// fromSpec is the list of servers that the cluster file has itself.
const fromSpec = "spec"

var hostname = inventory.Hostname

// readServers reads the list that --per-server names.
func readServers(s cli.Streams, list string, c cluster.Cluster) ([]userdata.Server, error) {
	switch list {
	case fromSpec:
		out := staticServers(c)
		if len(out) == 0 {
			return nil, cli.Exit(cli.Data, errors.New("--per-server spec requires servers in spec.static, but the cluster file has none; specify a file with one hostname per line"))
		}
		return out, nil
	case "-":
		return parseServers(s, "<stdin>", s.In)
	}
	f, err := os.Open(list)
	if err != nil {
		return nil, cli.Exit(cli.Data, fmt.Errorf("--per-server: %w", err))
	}
	defer f.Close()
	return parseServers(s, list, f)
}

// staticServers returns the servers in spec.static that have a hostname.
func staticServers(c cluster.Cluster) (out []userdata.Server) {
	for _, d := range c.Spec.Static {
		if d.Hostname != "" { // an overlay may leave it to the platform
			out = append(out, userdata.Server{Name: d.Hostname})
		}
	}
	return out
}

func parseServers(s cli.Streams, name string, r io.Reader) (servers []userdata.Server, err error) {
	list, err := inventory.ReadList(name, r)
	if _, unreadable := errors.AsType[*fs.PathError](err); unreadable {
		return nil, err
	} else if err != nil {
		return nil, cli.Exit(cli.Data, err)
	}
	for _, warning := range list.Warnings {
		fmt.Fprintf(s.Err, "userdata render: warning: %s\n", warning)
	}
	for _, entry := range list.Entries {
		servers = append(servers, userdata.Server{Name: entry.Name, Role: entry.Role})
	}
	return servers, nil
}

func isRole(r member.Role) bool { return r == member.ControlPlane || r == member.Worker }

// noteServers says what the number of servers comes to, where it is not what the
// cluster expects.
func noteServers(w io.Writer, servers []userdata.Server, spec cluster.Spec) {
	if spec.Join.CA != "" {
		return
	}
	if n := len(servers); n != spec.Servers.Expect {
		fmt.Fprintf(w, "userdata render: warning: the list has %s, but the cluster expects %d (spec.servers.expect)\n", count(n, "server"), spec.Servers.Expect)
	}
	planes, open := 0, 0
	for _, s := range servers {
		switch s.Role {
		case member.ControlPlane:
			planes++
		case member.NoRole:
			open++
		}
	}
	if open == 0 && planes < spec.Servers.ControlPlanes {
		fmt.Fprintf(w, "userdata render: warning: the list has %s eligible for the control plane role, but the cluster needs %d (spec.servers.controlPlanes)\n", count(planes, "server"), spec.Servers.ControlPlanes)
	}
}

// line is the user-data of one server, for programs.
type line struct {
	Server   string          `json:"server"`
	Role     member.Role     `json:"role,omitempty"`
	Format   userdata.Format `json:"format"`
	UserData string          `json:"userData"`
}

// renderEach gives every server's user-data to take, in the order of the list. What two servers
// have in common is rendered once.
func (r renderFlags) renderEach(c cluster.Cluster, servers []userdata.Server, take func(userdata.Server, []byte) error) error {
	same := map[member.Role][]byte{}
	for _, server := range servers {
		data := same[server.Role]
		if data == nil || c.Spec.Platform == cluster.PlatformStatic {
			var err error
			if data, err = r.renderOne(c, server); err != nil {
				return err
			}
			same[server.Role] = data
		}
		if err := take(server, data); err != nil {
			return err
		}
	}
	return nil
}

// renderOne renders for one server, or for all of them.
func (r renderFlags) renderOne(c cluster.Cluster, server userdata.Server) ([]byte, error) {
	own, err := server.Of(c)
	if err != nil {
		return nil, cli.Exit(cli.Data, err)
	}
	contents, err := userdata.NewContents(own, r.options.Prefix)
	if err != nil {
		return nil, err
	}
	if r.seed {
		contents.Files = append(contents.Files, seed.KeepInstance)
	}
	if contents, err = contents.With(r.with...); err != nil {
		return nil, cli.Exit(cli.Data, err)
	}
	data, err := contents.Render(r.options)
	var size *userdata.SizeError
	if errors.As(err, &size) {
		return nil, cli.Exit(cli.Data, err)
	} else if err != nil {
		return nil, err
	}
	if _, err := userdata.Parse(data); err != nil {
		return nil, unread(err)
	}
	return data, nil
}

// unread is what was rendered and servers would refuse: they would boot, and stop at it.
func unread(err error) error {
	return cli.Exit(cli.Data, fmt.Errorf("the user-data was not written because servers would reject it: %w", err))
}

// writeLines prints one JSON object for each server.
func (r renderFlags) writeLines(w io.Writer, c cluster.Cluster, servers []userdata.Server) error {
	out := bufio.NewWriter(w)
	e := json.NewEncoder(out)
	e.SetEscapeHTML(false)
	err := r.renderEach(c, servers, func(s userdata.Server, data []byte) error {
		return e.Encode(line{s.Name, s.Role, r.options.Format, string(data)})
	})
	if err != nil {
		return err
	}
	return out.Flush()
}

// writeFiles writes the user-data of each server to a file of its name.
func (r renderFlags) writeFiles(c cluster.Cluster, servers []userdata.Server) error {
	if err := os.MkdirAll(r.dir, 0o700); err != nil {
		return err
	}
	return r.renderEach(c, servers, func(s userdata.Server, data []byte) error {
		return replaceFile(filepath.Join(r.dir, s.Name), data, 0o600)
	})
}

// replaceFile writes a file whole; whoever has the old one open keeps it.
func replaceFile(path string, data []byte, mode os.FileMode) error {
	if old, err := input.ReadFile(path, int64(len(data))); err == nil && bytes.Equal(old, data) {
		return os.Chmod(path, mode)
	}
	return replace(path, data, mode)
}

// writeTree writes the tree of a server's files.
func writeTree(dir string, c cluster.Cluster, server userdata.Server, p layout.Prefix) error {
	own, err := server.Of(c)
	if err != nil {
		return cli.Exit(cli.Data, err)
	}
	contents, err := userdata.NewContents(own, p)
	if err != nil {
		return err
	}
	for _, f := range contents.Files {
		if f.Path != layout.ClusterFile {
			continue
		}
		if _, problems := cluster.ParseServer(f.Path, []byte(f.Content)); cluster.Err(problems) != nil {
			return unread(cluster.Err(problems))
		}
	}
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	for _, n := range contents.Tree() {
		at := filepath.Join(dir, filepath.FromSlash(n.Path))
		if err := os.MkdirAll(filepath.Dir(at), 0o755); err != nil {
			return err
		}
		if n.Target == "" {
			err = replaceFile(at, []byte(n.Content), n.Mode)
		} else if to, no := os.Readlink(at); no != nil || to != n.Target {
			err = os.Symlink(n.Target, at)
		}
		if err != nil {
			return err
		}
	}
	return nil
}
