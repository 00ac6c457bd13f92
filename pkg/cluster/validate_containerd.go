package cluster

import (
	"slices"
	"strings"
)

// Plugins of containerd 2, whose configuration has version 3. What the one plugin of
// version 2 had is in three there, and muster's file is not migrated: it is of version
// 3. Source: the migration of each plugin, containerd 2.x, plugins/cri.
const (
	oldCRI     = "io.containerd.grpc.v1.cri" // has the streaming server's settings still
	criImages  = "io.containerd.cri.v1.images"
	criRuntime = "io.containerd.cri.v1.runtime"
	oldMonitor = "io.containerd.monitor.v1.cgroups"
	monitor    = "io.containerd.monitor.task.v1.cgroups"
)

var (
	serverKeys = strings.Fields("disable_tcp_service stream_server_address stream_server_port stream_idle_timeout enable_tls_streaming x509_key_pair_streaming")
	imageKeys  = strings.Fields("registry image_decryption max_concurrent_downloads image_pull_progress_timeout image_pull_with_sync_fs stats_collect_period sandbox_binary")
	// Of the mapping containerd; the rest of it is the runtime's.
	snapshotKeys = strings.Fields("snapshotter disable_snapshot_annotations discard_unpacked_layers")
)

// movedTo is where containerd 2 has a key of the old plugin, "" where it was.
func movedTo(key string) string {
	switch {
	case slices.Contains(serverKeys, key):
		return ""
	case key == "sandbox_image":
		return criImages + ": {pinned_images: {sandbox: IMAGE}}"
	case slices.Contains(imageKeys, key):
		return criImages + ": {" + key + ": …}"
	}
	return criRuntime + ": {" + key + ": …}"
}

// containerd checks what is known of settings that are laid over ours.
func (v *validator) containerd() {
	const extra = "spec.containerd.extra."
	for _, plugin := range sortedKeys(v.Spec.Containerd.Extra) {
		settings, at := v.Spec.Containerd.Extra[plugin], extra+plugin
		v.noNulls(at, settings)
		if plugin != "cri" && !strings.HasPrefix(plugin, "io.containerd.") {
			v.warnf(at, "use plugin IDs as keys, such as "+criRuntime+": {…}", "has no effect: unknown containerd plugin %s; plugin IDs begin with io.containerd.", plugin)
			continue
		}
		switch plugin {
		case oldMonitor:
			v.warnf(at, "rename it to "+monitor, "has no effect: containerd 2 renamed this plugin to %s", monitor)
			continue
		case oldCRI, "cri":
			v.oldCRI(at, settings)
			continue
		case criImages:
			v.mirrors(at, settings)
		}
		v.warnf(at, unchecked, "is passed to containerd without validation")
	}
}

// oldCRI names what does nothing any more, key by key, and where it does.
func (v *validator) oldCRI(at string, settings map[string]any) {
	for _, key := range sortedKeys(settings) {
		if key == "registry" && v.mirrors(at, settings) {
			continue // it would not work in the other place either
		}
		if key == "containerd" {
			of, _ := settings[key].(map[string]any)
			for _, k := range sortedKeys(of) {
				if slices.Contains(snapshotKeys, k) {
					v.warnf(at+"."+key+"."+k, "use "+criImages+": {"+k+": …}", "has no effect: containerd 2 moved this setting to %s", criImages)
				} else {
					v.warnf(at+"."+key+"."+k, "use "+criRuntime+": {containerd: {"+k+": …}}", "has no effect: containerd 2 moved this setting to %s", criRuntime)
				}
			}
			continue
		}
		if to := movedTo(key); to != "" {
			plugin, _, _ := strings.Cut(to, ":")
			v.warnf(at+"."+key, "use "+to, "has no effect: containerd 2 moved this setting to %s", plugin)
		} else {
			v.warnf(at+"."+key, unchecked, "is passed to containerd without validation")
		}
	}
}

// mirrors says whether there are mirrors of registries beside the directory for them,
// which muster always names: containerd refuses both together.
func (v *validator) mirrors(at string, settings map[string]any) bool {
	registry, _ := settings["registry"].(map[string]any)
	mirrors, _ := registry["mirrors"].(map[string]any)
	if path, given := registry["config_path"]; len(mirrors) == 0 || given && path == "" && strings.HasSuffix(at, criImages) {
		return false
	}
	const hint = "use spec.registries, or " + criImages + ": {registry: {config_path: \"\", mirrors: …}}"
	if strings.HasSuffix(at, criImages) {
		v.errorf(at+".registry.mirrors", "remove it; spec.registries configures mirrors, and config_path: \"\" next to this key turns that off", "containerd rejects mirrors together with config_path, which muster sets to /etc/containerd/certs.d, so image pulls would fail on every server")
	} else {
		v.warnf(at+".registry.mirrors", hint, "has no effect: containerd 2 moved registry settings to %s, and rejects mirrors together with config_path, which muster sets", criImages)
	}
	return true
}

// noNulls reports what TOML, containerd's language, has no word for.
func (v *validator) noNulls(at string, value any) {
	switch value := value.(type) {
	case nil:
		v.errorf(at, "remove it", "null values are not supported in the containerd configuration")
	case map[string]any:
		for _, key := range sortedKeys(value) {
			v.noNulls(at+"."+key, value[key])
		}
	case []any:
		for i, e := range value {
			v.noNulls(index(at, i), e)
		}
	}
}
