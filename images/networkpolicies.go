package images

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"runtime"

	"github.com/mustermetal/muster/images/oci"
	"github.com/mustermetal/muster/pkg/cluster"
)

var policyEnforcer = component{
	name: "kube-network-policies", module: "sigs.k8s.io/kube-network-policies", version: cluster.NetworkPolicyImage().Tag, dir: "network-policies",
	programs: map[string]string{"netpol": "sigs.k8s.io/kube-network-policies/cmd"},
}

// queueFallback is the only addition to the enforcer's source. Some kernels that run the tests lack
// nft_queue, but have the NFQUEUE target of iptables. With nft_queue, the rules are unchanged.
const queueFallback = "images/components/network-policies/fallback.go.txt"

// queueInRule matches the queue expression at the end of each of the enforcer's rules.
var queueInRule = regexp.MustCompile(`(?m)^(\t+)queue,$`)

// networkPolicies makes network-policies-KEY/*.tar, the archive of the NetworkPolicy enforcer. It
// must run after components, which fills Go's build cache with client-go.
func (b *builder) networkPolicies(ctx context.Context) (string, error) {
	sources, err := treeKey(b.source, append(policyEnforcer.files(), queueFallback)...)
	if err != nil {
		return "", err
	}
	name := cluster.NetworkPolicyImage().String()
	k := key("1", runtime.Version(), b.arch, name, fmt.Sprint(compilerFlags, policyEnforcer), sources)
	return b.cache.product(ctx, policyEnforcer.dir, k, func(ctx context.Context, dir string) error {
		bin, source := filepath.Join(dir, "bin"), filepath.Join(dir, "source")
		if err := b.policyEnforcerSource(ctx, source); err != nil {
			return fmt.Errorf("copying the source of %s: %w", policyEnforcer.name, err)
		}
		if err := b.compile(ctx, []component{policyEnforcer}, bin, "-modfile", filepath.Join(source, "go.mod")); err != nil {
			return err
		}
		err := writeArchive(dir, oci.Image{
			Name: name, Arch: b.arch, Entrypoint: []string{"/bin/netpol"},
			Files: []oci.File{{Path: "bin/netpol", Source: filepath.Join(bin, "netpol"), Mode: 0o755}},
		})
		return errors.Join(err, os.RemoveAll(source), os.RemoveAll(bin))
	})
}

// policyEnforcerSource writes a copy of the module with queueFallback to dir, and a go.mod that uses
// the copy. The go command cannot overlay files in its module cache.
func (b *builder) policyEnforcerSource(ctx context.Context, dir string) error {
	module, err := b.moduleDir(ctx, policyEnforcer)
	if err != nil {
		return err
	}
	source, pins := filepath.Join(dir, "module"), filepath.Join(b.source, policyEnforcer.path())
	if err := os.CopyFS(source, os.DirFS(module)); err != nil {
		return err
	}
	write := func(to, from string, edit func([]byte) []byte) error {
		data, err := os.ReadFile(from)
		if err != nil {
			return err
		}
		return os.WriteFile(to, edit(data), 0o644)
	}
	unchanged := func(data []byte) []byte { return data }
	controller := filepath.Join(source, "pkg/networkpolicy/controller.go")
	return errors.Join(
		write(controller, controller, func(data []byte) []byte { return queueInRule.ReplaceAll(data, []byte("${1}queueOrTarget(queue),")) }),
		write(filepath.Join(filepath.Dir(controller), "fallback.go"), filepath.Join(b.source, queueFallback), unchanged),
		write(filepath.Join(dir, "go.sum"), filepath.Join(pins, "go.sum"), unchanged),
		write(filepath.Join(dir, "go.mod"), filepath.Join(pins, "go.mod"), func(data []byte) []byte {
			return fmt.Appendf(data, "\nreplace %s => %s\n", policyEnforcer.module, source)
		}),
	)
}
