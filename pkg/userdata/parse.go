package userdata

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"strings"

	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/input"
	"github.com/mustermetal/muster/pkg/layout"
)

// Parse reads the cluster back from user-data that Render made, in any format, and optionally
// compressed with gzip.
func Parse(data []byte) (cluster.Cluster, error) {
	if bytes.HasPrefix(data, []byte("\x1f\x8b")) {
		text, err := decompress(data)
		if err != nil {
			return cluster.Cluster{}, fmt.Errorf("reading compressed user-data: %w", err)
		}
		data = []byte(text)
	}
	// It may have gone through a web form or an editor since.
	text := strings.TrimLeft(string(cluster.Text(data)), " \t\n")
	if begins(text, mimeHeader) {
		var err error
		if text, err = unpackMIME(text); err != nil {
			return cluster.Cluster{}, fmt.Errorf("reading multi-part user-data: %w", err)
		}
	}
	var read func(text, path string) (string, bool, error)
	switch {
	case text == "":
		return cluster.Cluster{}, errors.New("the input is empty; generate user-data with `userdata render`")
	case begins(text, cloudConfigHeader):
		read = readCloudConfig
	case begins(text, scriptHeader):
		read = readScript
	case strings.HasPrefix(text, "{"):
		read = readIgnition
	default:
		return cluster.Cluster{}, errors.New("not muster user-data: the input does not begin with #cloud-config, #!/bin/sh, MIME-Version: or {; generate it with `userdata render`")
	}
	if err := input.CheckValues("the user-data", []byte(text)); err != nil {
		return cluster.Cluster{}, err
	}
	content, found, err := read(text, layout.ClusterFile)
	if err = cmp.Or(err, input.CheckValues(layout.ClusterFile, []byte(content))); err != nil {
		return cluster.Cluster{}, fmt.Errorf("reading user-data: %w", err)
	}
	if !found {
		return cluster.Cluster{}, fmt.Errorf("not muster user-data: the input does not contain %s; generate it with `userdata render`", layout.ClusterFile)
	}
	c, problems := cluster.ParseServer("user-data:"+layout.ClusterFile, []byte(content))
	return c, cluster.Err(problems)
}

// begins says that text has the line head first, whatever blanks are behind it.
func begins(text, head string) bool {
	line, _, _ := strings.Cut(text, "\n")
	return strings.TrimRight(line, " \t") == strings.TrimSuffix(head, "\n")
}
