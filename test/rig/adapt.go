package rig

import (
	"errors"
	"fmt"
	"net/netip"
	"strings"
)

// Adapt edits the cluster file that userdata init writes, as its user would: the example
// addresses become those of the rig, and the keys that containers need are added.
func Adapt(file []byte, servers int) ([]byte, error) {
	var discovery []string
	for i := range min(3, servers) {
		discovery = append(discovery, ServerAddr(i+1).String())
	}
	text := string(file)
	for _, edit := range [][2]string{
		{"http://192.0.2.254", IPv4.metadataURL()},
		{"192.0.2.9, 192.0.2.11, 192.0.2.13", strings.Join(discovery, ", ")},
		{"198.51.100.92:6443", netip.AddrPortFrom(ElasticIP, 6443).String()},
		{"198.51.100.92/32", netip.PrefixFrom(ElasticIP, 32).String()},
		{"198.51.100.96/29", ServicePool.String()},
		{" # CHANGE", ""},
	} {
		if !strings.Contains(text, edit[0]) {
			return nil, fmt.Errorf("the cluster file of userdata init no longer contains %q; update test/rig/adapt.go", edit[0])
		}
		text = strings.ReplaceAll(text, edit[0], edit[1])
	}
	return ForContainers([]byte(text))
}

// ForContainers adds the keys that containers need to a cluster file from userdata init.
func ForContainers(file []byte) ([]byte, error) {
	var spec, kubernetes strings.Builder
	if err := clusterFile.ExecuteTemplate(&spec, "container spec", nil); err != nil {
		return nil, err
	}
	if err := clusterFile.ExecuteTemplate(&kubernetes, "container kubernetes", nil); err != nil {
		return nil, err
	}
	before, after, found := strings.Cut(string(file), "\n  kubernetes:\n")
	if !found {
		return nil, errors.New("the cluster file of userdata init has no kubernetes block; update test/rig/adapt.go")
	}
	return []byte(before + spec.String() + "\n\n  kubernetes:" + kubernetes.String() + "\n" + after), nil
}
