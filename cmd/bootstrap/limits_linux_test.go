package main

import (
	"os"
	"strings"
	"testing"

	"github.com/mustermetal/muster/pkg/input"
	"github.com/mustermetal/muster/test/capped"
)

// Every command here fails on its input, before it contacts or changes anything.
func TestInputLimits(t *testing.T) {
	const server = `apiVersion: muster/v1alpha1
kind: Cluster
metadata: {name: lab}
spec:
  id: 5b0c6d1f9e2a47b88c3d4e5f60718293
  platform: nocloud
  servers: {expect: 1, controlPlanes: 1}
  kubernetes: {version: v1.36.3}
`
	const id = "instance-id: a\n"
	files := map[string]string{
		"server.yaml":              server + "secret: " + strings.Repeat("A", 43) + "=\n",
		"locked.yaml":              server,
		"locked.lock.yaml":         strings.Repeat("#", input.MaxDocument+1),
		"addon.yaml":               server + "  addons: [{name: a, file: zero}]\n",
		"dense":                    `{"a":[` + strings.Repeat("1,", 250_000) + "1]}",
		"values":                   `{"a":[` + strings.Repeat("1,", input.MaxValues-100) + "1]}",
		"keys":                     capped.Numbered(80_000, "k%d: 1\n"),
		"equal-keys":               strings.Repeat("k: 1\n", input.MaxKeys),
		"aliases":                  capped.AliasBomb(),
		"addresses/meta-data":      id,
		"addresses/network-config": "ethernets: {e: {addresses: [" + capped.Numbered(9000, "'fd00::%d/64',") + "]}}",
		"routes/meta-data":         id,
		"routes/network-config":    "ethernets: {e: {addresses: [" + capped.Numbered(1000, "'fd00:%d::5/64',") + "], routes: [" + capped.Numbered(1000, "{via: 'fd00:999::1:%d'},") + "]}}",
		"disk/meta-data":           id + "local-hostname: n1\n",
		"disk/network-config":      "ethernets: {e: {addresses: [10.0.0.5/24]}}",
		"disk/agent":               strings.Repeat("x", 2*input.MaxIncluded),
		"header.age":               "age-encryption.org/v1\n" + strings.Repeat("x", input.MaxDocument),
	}
	const metadata = "metadata --config none --platform "
	var cases []capped.Case
	add := func(code int, stderr string, commands ...string) {
		for _, command := range commands {
			cases = append(cases, capped.Case{Command: "yes | bootstrap " + command, Code: code, Stderr: stderr})
		}
	}
	endless := func(code int, limit string, commands ...string) {
		for _, command := range commands {
			add(code, "/dev/stdin exceeds the size limit of "+limit, command+" /dev/stdin")
		}
	}
	endless(78, "1 MiB", "metadata --file values --config", "agent --config", "net status --config", "net plan --config", "rotate accept --socket none --config")
	endless(65, "1 MiB", metadata+"packet --file", "bake --root none --lock")
	endless(65, "512 KiB", "apply --socket none -f")
	endless(65, "64 KiB", "rotate accept --socket none --config server.yaml --secret", "restore --socket none --key", "recover --socket none --key")
	endless(65, "4 MiB", "net status --config server.yaml --device", "net plan --config server.yaml --device")
	endless(78, "4 MiB", "announce --socket none --config")
	if os.Geteuid() == 0 {
		endless(78, "1 MiB", "doctor --config")
		endless(65, "4 MiB", "etcd-data --order")
	}
	add(65, "<stdin> exceeds the size limit", "apply --socket none -f -", "rotate accept --socket none --config server.yaml")
	add(65, "zero exceeds the size limit of 2 MiB", "apply --socket none -f addon.yaml")
	add(65, "locked.lock.yaml exceeds the size limit of 1 MiB", "apply --socket none -f locked.yaml")
	add(77, "does not start with an age header", "restore --socket none --from /dev/stdin", "recover --socket none --from zero")
	add(65, "age header exceeds the size limit of 1 MiB", "restore --socket none --from header.age")
	add(65, "200000 values", metadata+"packet --file dense", metadata+"nocloud --file dense", metadata+"nocloud --file aliases",
		"apply --socket none -f dense", "bake --root none --lock dense", "net plan --config server.yaml --device dense")
	add(65, "1000 keys", metadata+"nocloud --file keys")
	add(65, "duplicate key", metadata+"nocloud --file equal-keys")
	add(65, "2000 list elements", metadata+"nocloud --file addresses")
	add(65, "2 MiB for all metadata documents", metadata+"ec2 --file disk")
	add(1, "incomplete metadata", metadata+"packet --file values", metadata+"nocloud --file values")
	add(1, "incomplete metadata", metadata+"nocloud --file routes")
	add(0, "", metadata+"NoCloud --file disk -o JSON")
	add(64, "the command line exceeds the size limit", `remove --socket none "$(printf %070000d 1)"`)
	capped.Run(t, files, cases)
}
