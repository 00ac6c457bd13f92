package host

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
)

const criRuntimePlugin = "io.containerd.cri.v1.runtime"

// CheckContainerd returns an error if containerd would not work with the given spec.containerd.extra. It
// changes nothing.
func (h *Host) CheckContainerd(ctx context.Context, extra map[string]map[string]any) error {
	// containerd makes this check only when its CRI plugin starts.
	settings, _ := extra[criRuntimePlugin]["containerd"].(map[string]any)
	runtimes, _ := settings["runtimes"].(map[string]any)
	if name, set := settings["default_runtime_name"].(string); set && name != "runc" && runtimes[name] == nil {
		return fmt.Errorf("spec.containerd.extra sets default_runtime_name to %q, but defines no such runtime, so containerd could run no pods; define it under containerd.runtimes, or use one of: %s",
			name, strings.Join(slices.Compact(slices.Sorted(slices.Values(append(slices.Collect(maps.Keys(runtimes)), "runc")))), ", "))
	}
	// A containerd that cannot even read muster's own configuration says nothing about the change.
	if err := h.parseWithContainerd(ctx, extra); err != nil && h.parseWithContainerd(ctx, nil) == nil {
		return fmt.Errorf("containerd rejects spec.containerd.extra: %w", err)
	}
	return nil
}

func (h *Host) parseWithContainerd(ctx context.Context, extra map[string]map[string]any) error {
	config, err := ContainerdConfig(h.Prefix.Runc(), "pause", extra)
	if err != nil {
		return err
	}
	file, err := os.CreateTemp("", "muster-containerd-*.toml")
	if err != nil {
		return err
	}
	defer func() { _ = os.Remove(file.Name()) }()
	_, err = file.Write(config)
	if err = errors.Join(err, file.Close()); err != nil {
		return err
	}
	if _, err = h.Run(ctx, h.Prefix.Bin()+"/containerd", "--config", file.Name(), "config", "dump"); err != nil {
		// Earlier lines are warnings, which can quote the configuration.
		_, reason, _ := strings.Cut(err.Error(), "containerd: ")
		return errors.New(cmp.Or(reason, "see containerd config dump"))
	}
	return nil
}
