package main

import (
	"bytes"
	"compress/gzip"
	"encoding/base64"
	"fmt"
	"strings"
	"testing"

	"filippo.io/age"

	"github.com/mustermetal/muster/pkg/input"
	"github.com/mustermetal/muster/test/capped"
)

const limitsCluster = `apiVersion: muster/v1alpha1
kind: Cluster
metadata: {name: lab}
spec:
  id: 5b0c6d1f9e2a47b88c3d4e5f60718293
  platform: nocloud
  servers: {expect: 1, controlPlanes: 1}
  kubernetes: {version: v1.36.3}
`

func gzipped(text string) string {
	var b bytes.Buffer
	w := gzip.NewWriter(&b)
	w.Write([]byte(text))
	w.Close()
	return b.String()
}

func TestInputLimits(t *testing.T) {
	identity, err := age.GenerateX25519Identity()
	if err != nil {
		t.Fatal(err)
	}
	const config, mime = "#cloud-config\n", "MIME-Version: 1.0\nContent-Type: multipart/mixed; boundary=b\n\n"
	const ageHeader, nearly = "age-encryption.org/v1\n", input.MaxValues - 100
	key := strings.Repeat("A", 43)
	stanza := "-> X25519 " + base64.RawStdEncoding.EncodeToString(bytes.Repeat([]byte{9}, 32)) + "\n" + key + "\n"
	bomb := base64.StdEncoding.EncodeToString([]byte(gzipped(strings.Repeat("x", input.MaxUserData))))
	files := map[string]string{
		"cluster.yaml": limitsCluster,
		"lab.secret":   key + "=\n",
		"exec.yaml":    limitsCluster + "  secretFrom: {exec: [yes]}\n",
		"env.yaml":     limitsCluster + "  secretFrom: {env: SECRET}\n",
		"file.yaml":    limitsCluster + "  secretFrom: {file: zero}\n",
		"token.yaml":   strings.Replace(limitsCluster, "nocloud", "packet\n  metadata: {url: 'http://127.0.0.1:1'}", 1) + "  discovery: [{packetAPI: {url: 'https://127.0.0.1:1', project: 5b0c6d1f-9e2a-47b8-8c3d-4e5f60718293, tag: lab}}]\n",
		"addon.yaml":   limitsCluster + "  addons: [{name: a, file: zero}]\n",
		"addons.yaml":  limitsCluster + "  addons:\n" + capped.Numbered(200, "  - {name: a%d, file: large.yaml}\n"),
		"large.yaml":   "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: a}\ndata: {a: " + strings.Repeat("x", 500_000) + "}\n",
		"trust.yaml":   limitsCluster + "  trust: {cas: [zero]}\n",
		"dense":        config + "a: [" + strings.Repeat("a,", 500_000) + "]\n",
		"values":       config + "a: [" + strings.Repeat("a,", nearly) + "]\n",
		"keys":         config + capped.Numbered(80_000, "k%d: 1\n"),
		"equal-keys":   config + strings.Repeat("k: 1\n", input.MaxKeys),
		"aliases":      config + capped.AliasBomb(),
		"long-aliases": config + "a: &a " + strings.Repeat("x", 500_000) + "\nb: [" + strings.Repeat("*a,", 40_000) + "]\n",
		"deep":         config + "a: " + strings.Repeat("[", 9000) + strings.Repeat("]", 9000),
		"comments":     config + strings.Repeat("#\n", input.MaxUserData/2-10),
		"bomb.GZ":      strings.Repeat(gzipped(strings.Repeat("x", 1<<20)), 1000),
		"parts":        mime + strings.Repeat("--b\nContent-Type: application/gzip\nContent-Transfer-Encoding: base64\n\n"+bomb+"\n", 500),
		"blanks":       mime + strings.Repeat(" ", input.MaxUserData-100),
		"ignition":     `{"ignition":{},"storage":{"files":[` + strings.Repeat("{},", nearly/2) + "{}]}}",
		"half":         config + "#" + strings.Repeat("x", 600_000),
		"most-servers": capped.Numbered(5000, "n%d\n"),
		"servers":      capped.Numbered(5001, "n%d\n"),
		"rows":         strings.Repeat("a\n", 500_000),
		"blank-rows":   strings.Repeat(",\n", 500_000),
		"columns":      "name,address" + strings.Repeat(",x", 500_000) + "\nn1,10.0.0.1\n",
		"wide-rows":    strings.Repeat(strings.Repeat("x,", 5000)+"\n", 100),
		"long-cell":    "name,address\nn1," + strings.Repeat("10.0.0.1 ", 100_000),
		"many.age":     ageHeader + strings.Repeat(stanza, 600) + "--- " + key + "\n" + key,
		"identities":   strings.Repeat(identity.String()+"\n", 800),
		"identity":     strings.Repeat(identity.String()+"\n", maxAgeAttempts/600),
	}
	var cases []capped.Case
	add := func(code int, stderr string, commands ...string) {
		for _, command := range commands {
			cases = append(cases, capped.Case{Command: command, Code: code, Stderr: stderr})
		}
	}
	const serve = "serve --listen 127.0.0.1:0"
	for limit, commands := range map[string][]string{
		"1 MiB": {
			"check -f", "plan -f", "render -f", "rotate -f", "inviter -f", "lock --list -f", serve + " -f",
			"check --lock", "plan --lock", "render --lock", "lock --list --lock", serve + " --lock",
			"render --with", serve + " --with", "render --per-server", "init lab --dir new --inventory",
		},
		"64 KiB": {
			"render --secret", serve + " --secret", "render -f token.yaml --api-token", "render --secret many.age --identity", "inviter --invite-key",
			"init lab --dir new --ssh-key",
		},
		"4 MiB": {"show", "diff", "diff cluster.yaml"},
	} {
		for _, command := range commands {
			add(65, "/dev/stdin exceeds the size limit of "+limit, "yes | userdata "+command+" /dev/stdin")
		}
	}
	for _, c := range []struct {
		code     int
		stderr   string
		commands []string
	}{
		{65, "<stdin> exceeds the size limit", []string{"check -f - <zero", "render --per-server - <zero", "render --with - <zero", "show <zero"}},
		{65, "zero exceeds the size limit", []string{"render -f file.yaml", "check -f addon.yaml", "check -f trust.yaml", "show zero"}},
		{65, "the output exceeds the size limit of 64 KiB", []string{"render -f exec.yaml"}},
		{65, "2 MiB for all included files", []string{"check -f addons.yaml"}},
		{65, "1 MiB for all --with files", []string{"render --with half --with half"}},
		{65, fmt.Sprint(input.MaxValues, " values"), []string{"check -f dense", "check --lock dense", "render --with dense", "show dense", "show aliases", "render --with aliases", "render --with long-aliases"}},
		{65, "1000 keys", []string{"show keys", "render --with keys"}},
		{65, "duplicate key", []string{"show equal-keys", "render --with equal-keys"}},
		{65, "100 levels", []string{"show deep", "render --with deep"}},
		{65, "uncompressed content exceeds the size limit of 4 MiB", []string{"show bomb.GZ"}},
		{65, "32 parts", []string{"show parts"}},
		{65, "", []string{"show values", "show comments", "show blanks", "show ignition", "render --with values"}},
		{0, "", []string{"render --per-server most-servers"}},
		{65, "5000 servers", []string{"render --per-server servers"}},
		{65, "10000 lines", []string{"render --per-server rows", "init lab --dir new --inventory rows"}},
		{65, "", []string{
			"render --per-server columns", "render --per-server wide-rows", "render --per-server blank-rows",
			"init lab --dir new --inventory columns", "init lab --dir new --inventory wide-rows",
		}},
		{65, "1024 bytes", []string{"init lab --dir new --inventory long-cell"}},
		{65, "5000 attempts", []string{"render --secret many.age --identity identities"}},
		{65, "no identity matched", []string{"render --secret many.age --identity identity"}},
		{64, "between 1 and 1000", []string{"init lab --servers 1000000000", "init lab --control-planes 1000000000"}},
		{64, "between 1 and 65535", []string{"render --join --ca " + strings.Repeat("a", 64) + " --for 1d --servers 1000000000"}},
		{64, "the command line exceeds the size limit of 64 KiB", []string{`check -f "$(printf %070000d 1)"`}},
	} {
		for _, command := range c.commands {
			add(c.code, c.stderr, "userdata "+command)
		}
	}
	add(65, "environment variable SECRET exceeds the size limit of 64 KiB", "SECRET=$(printf %070000d 1) userdata render -f env.yaml")
	add(65, "cluster.yaml exceeds the size limit of 1 MiB", "mkdir -p tree/etc/muster && ln -s /dev/zero tree/etc/muster/cluster.yaml && userdata show tree")
	add(65, "exceeds the size limit of 1 MiB", `for url in $(userdata lock --list); do f=mirror/${url#*//}; [ -d ${f%/*} ] || mkdir -p ${f%/*}; truncate -s 2M $f; done; userdata lock --from mirror --check`)
	add(65, "is not a regular file", `for url in $(userdata lock --list); do f=devices/${url#*//}; [ -d ${f%/*} ] || mkdir -p ${f%/*}; ln -s /dev/zero $f; done; userdata lock --from devices --check`)
	capped.Run(t, files, cases)
}
