package userdata

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strings"

	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/input"
	"github.com/mustermetal/muster/pkg/layout"
)

// Tree is the format that is no text: the files themselves, for an image that
// belongs to one cluster. `bootstrap bake --user-data` lays it.
const Tree Format = "dir"

// presetFile goes before that of `bootstrap bake`, which disables what it lays.
const presetFile = "/etc/systemd/system-preset/10-muster-user-data.preset"

// Node is a file or a symbolic link of a tree.
type Node struct {
	File
	Target string // of a link; then Mode and Content say nothing
}

// Tree is what lies on a server once it booted with these contents: the files, and
// the units enabled, by links for a boot that is none of a new machine and by a preset for one
// that is.
func (c Contents) Tree() []Node {
	var out []Node
	var preset strings.Builder
	if len(c.AuthorizedKeys) > 0 {
		c.Files = append(slices.Clip(c.Files), c.keyInstaller(), File{unitPath(keyUnitName), 0o644, keyUnit})
		c.Enable = append([]string{keyUnitName}, c.Enable...)
	}
	for _, f := range c.Files {
		out = append(out, Node{File: f})
	}
	for _, unit := range c.Enable {
		out = append(out, Node{File: File{Path: layout.UnitDir + "/multi-user.target.wants/" + unit}, Target: unitPath(unit)})
		fmt.Fprintf(&preset, "enable %s\n", unit)
	}
	return append(out, Node{File: File{presetFile, 0o644, preset.String()}})
}

// ParseTree reads the cluster back from a tree, or from the root of a server.
func ParseTree(root fs.FS) (cluster.Cluster, error) {
	f, err := root.Open(strings.TrimPrefix(layout.ClusterFile, "/"))
	if errors.Is(err, fs.ErrNotExist) {
		return cluster.Cluster{}, fmt.Errorf("the directory does not contain %s; create it with `userdata render --format dir`", strings.TrimPrefix(layout.ClusterFile, "/"))
	} else if err != nil {
		return cluster.Cluster{}, err
	}
	defer f.Close()
	data, err := input.Read(layout.ClusterFile, f, input.MaxDocument)
	if err = cmp.Or(err, input.CheckValues(layout.ClusterFile, data)); err != nil {
		return cluster.Cluster{}, err
	}
	c, problems := cluster.ParseServer(layout.ClusterFile, data)
	return c, cluster.Err(problems)
}
