package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"

	"github.com/mustermetal/muster/cmd/userdata/internal/iso"
	"github.com/mustermetal/muster/cmd/userdata/internal/seed"
	"github.com/mustermetal/muster/cmd/userdata/internal/serve"
	"github.com/mustermetal/muster/pkg/cli"
	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/userdata"
)

// formatISO is a NoCloud disk image. It is not a format of package userdata, which reads no files.
const formatISO = "iso"

// noCloudLimit is the platform whose size limit applies to seeds.
const noCloudLimit = "nocloud"

const unavailableRemedy = "run userdata lock, or use --from with a directory that has the file"

func (r renderFlags) newSeed(c cluster.Cluster, server userdata.Server) (seed.Seed, error) {
	data, err := r.renderOne(c, server)
	return seed.New(c, server.Name, data, r.dns), err
}

// noteNetwork warns if --dns and the seeds' network configuration do not fit together.
func (r renderFlags) noteNetwork(w io.Writer, seeds []seed.Seed) {
	switch static := slices.ContainsFunc(seeds, func(s seed.Seed) bool { return s.Network != nil }); {
	case static && len(r.dns) == 0:
		fmt.Fprintln(w, "warning: the NoCloud seeds configure static addresses but no name server, so servers may be unable to resolve registry and mirror names: add --dns ADDRESS")
	case !static && len(r.dns) > 0:
		fmt.Fprintln(w, "warning: --dns has no effect, because no NoCloud seed has a static network configuration; to generate one, use per-server seeds and set match.mac and a gateway in spec.static")
	}
}

// needHostnames reports whether several servers take their names from their seeds.
func needHostnames(spec cluster.Spec) bool {
	return spec.Servers.Expect > 1 && slices.Contains([]string{cluster.PlatformNoCloud, cluster.PlatformCloudInit, cluster.PlatformAuto}, spec.Platform)
}

// localPaths returns the places outside the download cache that may have a pinned file.
func (r renderFlags) localPaths(f serve.File) []string {
	if f.Name != cluster.AgentArtifact {
		return []string{filepath.Join(filepath.Dir(lockPath(r.file, r.lock)), path.Base(f.Paths[0]))}
	}
	if agent, err := localAgent(f.Arch); err == nil {
		return []string{agent}
	}
	return nil
}

// agents returns the pinned agents by their names on a seed disk.
func (r renderFlags) agents(ctx context.Context, s cli.Streams, c cluster.Cluster) (map[string][]byte, error) {
	store, err := r.store(s)
	if err != nil {
		return nil, err
	}
	agents := map[string][]byte{}
	for _, f := range serve.Catalog(c) {
		if f.Name != cluster.AgentArtifact {
			continue
		}
		file, err := store.Open(ctx, f)
		if err != nil {
			return nil, fmt.Errorf("%w. The ISO image must include the agent; %s", err, unavailableRemedy)
		}
		agents[seed.AgentFile(f.Arch)], err = io.ReadAll(file)
		if err := errors.Join(err, file.Close()); err != nil {
			return nil, err
		}
	}
	return agents, nil
}

// writeISOs writes one image per server to --output-dir, or a single image to standard output.
func (r renderFlags) writeISOs(ctx context.Context, s cli.Streams, c cluster.Cluster, servers []userdata.Server) error {
	agents, err := r.agents(ctx, s, c)
	if err != nil {
		return err
	}
	if len(agents) > 0 {
		r.with = slices.Concat(r.with, []userdata.CloudConfigFile{seed.CopyAgent(r.options.Prefix)})
	}
	seeds := make([]seed.Seed, len(servers))
	for i, server := range servers {
		if seeds[i], err = r.newSeed(c, server); err != nil {
			return err
		}
	}
	r.noteNetwork(s.Err, seeds)
	write := func(w io.Writer, one seed.Seed) error {
		files := one.Files()
		maps.Copy(files, agents)
		return iso.Write(w, seed.Label, files)
	}
	if r.dir == "" {
		if seeds[0].Server == "" && needHostnames(c.Spec) {
			fmt.Fprintln(s.Err, "warning: servers that share this image get the same instance ID and no hostname: use --per-server to create one image for each")
		}
		if info, err := os.Stdout.Stat(); err == nil && info.Mode().IsRegular() {
			_ = os.Stdout.Chmod(0o600) // not every file system has modes
		}
		return write(os.Stdout, seeds[0]) // s.Out escapes control characters
	}
	if err := os.MkdirAll(r.dir, 0o700); err != nil {
		return err
	}
	for _, one := range seeds {
		file := filepath.Join(r.dir, one.Server+".iso")
		if err := replaceWith(file, 0o600, func(w io.Writer) error { return write(w, one) }); err != nil {
			return err
		}
		fmt.Fprintf(s.Out, "wrote %s\n", file)
	}
	return nil
}

// stdoutIsTerminal reports whether standard output is a character device other than the null device.
func stdoutIsTerminal() bool {
	info, err := os.Stdout.Stat()
	if err != nil || info.Mode()&os.ModeCharDevice == 0 {
		return false
	}
	null, err := os.Stat(os.DevNull)
	return err != nil || !os.SameFile(info, null)
}
