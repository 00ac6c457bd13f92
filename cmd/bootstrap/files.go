package main

import (
	"errors"
	"fmt"
	"io/fs"
	"os"

	"github.com/mustermetal/muster/pkg/cli"
	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/device"
	"github.com/mustermetal/muster/pkg/input"
	"github.com/mustermetal/muster/pkg/layout"
	"github.com/mustermetal/muster/pkg/machine"
	"github.com/mustermetal/muster/pkg/metadata"
)

// readCluster reads this server's copy of the cluster file. What is wrong with it
// no restart can cure: exit 78 with every problem and its place.
func readCluster(path string) (cluster.Cluster, error) {
	data, err := input.ReadFile(path, input.MaxDocument)
	if err == nil && path != layout.ClusterFile { // a server keeps running with a file that an earlier release accepted
		err = input.CheckValues(path, data)
	}
	if errors.Is(err, input.ErrTooLarge) {
		return cluster.Cluster{}, cli.Exit(cli.Config, err)
	}
	if errors.Is(err, os.ErrPermission) {
		return cluster.Cluster{}, cli.Exit(cli.Permission, fmt.Errorf("cannot read the cluster file: %w (it contains the cluster secret; run the command as root)", err))
	}
	if err != nil {
		return cluster.Cluster{}, cli.Exit(cli.Config, fmt.Errorf("cannot read the cluster file: %w (it is installed from the user-data; see cloud-init status --long)", err))
	}
	c, problems := cluster.ParseServer(path, data)
	if err := cluster.Err(problems); err != nil {
		return c, cli.Exit(cli.Config, err)
	}
	return c, nil
}

// readEffective reads the cluster file by which this server runs: the one at path, and
// over it the revision of the cluster's spec that was kept.
func readEffective(path string) (cluster.Cluster, error) {
	c, err := readCluster(path)
	if err != nil || path != layout.ClusterFile {
		return c, err
	}
	return machine.OpenRevisions(c, layout.Spec).Effective(), nil
}

// storedDevice reads the metadata that the agent keeps.
func storedDevice(path string) (device.Device, error) {
	data, err := input.ReadState(path)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return device.Device{}, cli.Exit(cli.Unavailable, fmt.Errorf("cannot read the stored metadata: %w (the agent stores it once the metadata service responds; see bootstrap status)", err))
	case errors.Is(err, fs.ErrPermission):
		return device.Device{}, cli.Exit(cli.Permission, fmt.Errorf("cannot read the stored metadata: %w (it contains passwords; run the command as root)", err))
	case err != nil:
		return device.Device{}, fmt.Errorf("cannot read the stored metadata: %w", err)
	}
	d, err := metadata.Unmarshal(data)
	if err != nil {
		return device.Device{}, cli.Exit(cli.Data, err)
	}
	return d, nil
}
