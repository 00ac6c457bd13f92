package released

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

func TestCommands(t *testing.T) {
	needsBuilds(t)
	dependOn(t, "../../cmd", "../../pkg", "../../units")
	today := t.TempDir()
	// With the environment of this test, which says where dqlite is.
	must(t, "go", "-C", "../..", "build", "-o", today, "./cmd/userdata", "./cmd/bootstrap")
	var lines []commandLine
	for _, r := range All {
		lines = append(lines, r.lines...) // a release may print more for an older line
		t.Run(r.String(), func(t *testing.T) {
			former := programs(t, r)
			t.Run("flags", func(t *testing.T) { compareFlags(t, former, today) })
			t.Run("schema", func(t *testing.T) { compareClusterSchemas(t, former, today) })
			compareLines(t, r, lines, former, today)
		})
	}
}

func compareLines(t *testing.T, r Release, lines []commandLine, former, today string) {
	t.Helper()
	ranIn := map[string]string{former: t.TempDir(), today: t.TempDir()}
	for _, dir := range ranIn {
		layInputs(t, r, dir)
	}
	for _, l := range lines {
		t.Run(l.line, func(t *testing.T) {
			outs := map[string]string{}
			for bin, dir := range ranIn {
				out, said, code := runLine(t, bin, dir, l.line)
				if code != l.code {
					t.Errorf("%s ends with %d, expected %d:\n%s", filepath.Join(bin, l.line), code, l.code, said)
				}
				outs[bin] = out
			}
			if !l.json || t.Failed() {
				return
			}
			missing := lacks("", documents(t, outs[former]), documents(t, outs[today]))
			if r.corrected != nil {
				missing = slices.DeleteFunc(missing, r.corrected.MatchString)
			}
			if len(missing) > 0 {
				t.Errorf("the release prints this, and today's program does not:\n%s", strings.Join(missing, "\n"))
			}
		})
	}
}

// compareFlags looks whether each flag of each command is still there.
func compareFlags(t *testing.T, former, today string) {
	t.Helper()
	command := regexp.MustCompile(`(?m)^  ([a-z][a-z-]*) +\S`)
	flags := regexp.MustCompile(`(?m)^  (-[a-z-]+)`)
	var compare func(words string)
	compare = func(words string) {
		before, _, _ := runLine(t, former, t.TempDir(), words+" --help")
		now, _, code := runLine(t, today, t.TempDir(), words+" --help")
		if code != 0 {
			t.Errorf("%s --help ends with %d", words, code)
		}
		for _, f := range flags.FindAllStringSubmatch(before, -1) {
			if !slices.Contains(flags.FindAllString(now, -1), f[0]) {
				t.Errorf("%s has no flag %s any more", words, f[1])
			}
		}
		if strings.Contains(before, "COMMAND") {
			for _, c := range command.FindAllStringSubmatch(before, -1) {
				if c[1] != strings.Fields(words)[0] { // not an example
					compare(words + " " + c[1])
				}
			}
		}
	}
	compare("userdata")
	compare("bootstrap")
}

// What needs a cluster to print is promised by schemas.
func TestSchemas(t *testing.T) {
	for _, r := range All {
		t.Run(r.String(), func(t *testing.T) {
			source, err := r.Source(t.Context(), cacheDir(t))
			if err != nil {
				t.Fatal(err)
			}
			for _, name := range []string{"status.schema.json", "net.schema.json"} {
				var both [2]any
				for i, top := range []string{source, "../.."} {
					if err := json.Unmarshal(readFile(t, filepath.Join(top, "docs", name)), &both[i]); err != nil {
						t.Fatal(err)
					}
				}
				if missing := lacks("", both[0], both[1]); len(missing) > 0 {
					t.Errorf("%s promised this:\n%s", name, strings.Join(missing, "\n"))
				}
			}
		})
	}
}

func needsBuilds(t *testing.T) {
	t.Helper()
	if testing.Short() {
		t.Skip("builds the programs of each release; run without -short")
	}
}

// programs returns the directory with a release's programs.
func programs(t *testing.T, r Release) string {
	t.Helper()
	dir, err := r.Programs(t.Context(), cacheDir(t), os.Stderr)
	if err != nil {
		t.Fatal(err)
	}
	return dir
}

func layInputs(t *testing.T, r Release, dir string) {
	t.Helper()
	file := `apiVersion: muster/v1alpha1
kind: Cluster
metadata: {name: k8s-bgp}
spec:
  id: 5b0c6d1f9e2a47b88c3d4e5f60718293
  platform: packet
  metadata: {url: "http://169.254.169.254"}
  servers: {expect: 5, controlPlanes: 3}
  discovery: [{static: [10.99.14.9, 10.99.14.11, 10.99.14.13]}]
  agent:
    urls: ["https://mirror.example.net/bootstrap_linux_ARCH"]
    sha256: {amd64: 9f86d081884c7d659a2feaa0c55ad015a3bf4f1b2b0b822cd15d6c15b0f00a08}
  kubernetes: {version: v1.36.3, endpoint: "147.75.194.92:6443"}
  network:
    elasticIPs: [{address: 147.75.194.92/32, on: control-planes}]
`
	packet := `{"id": "0ca1e4c5-98f4-4ddf-9a48-fb42a3cbbfc4", "hostname": "cp1", "network": {"addresses": [
  {"address_family": 4, "address": "10.99.14.9", "cidr": 31, "gateway": "10.99.14.8", "public": false, "enabled": true}]}}`
	closed := strings.NewReplacer(
		"controlPlanes: 3}", `controlPlanes: 3, enrol: {by: known, inviters: ["`+inviter+`"]}}`,
		`6443"}`, `6443", encryptSecrets: true}`,
	).Replace(file) + `    podNetwork: flannel
    bgp: {services: builtin}
    loadBalancer: {pools: [{name: public, addresses: [147.75.40.8/29]}]}
  upkeep: {reboots: required, snapshots: {every: 1h, recipients: [` + ageRecipient + `]}}
`
	zeroKey := strings.Repeat("A", 43) + "=\n"
	writeFiles(t, dir, map[string]string{
		"cluster.yaml": file, "wrong.yaml": strings.Replace(file, "expect: 5", "expect: 0", 1), "changed.yaml": strings.Replace(file, "controlPlanes: 3", "controlPlanes: 1", 1),
		"closed.yaml": closed, "k8s-bgp.secret": zeroKey, "k8s-bgp.invite-key": zeroKey, "servers.txt": "cp1 control-plane\nw1 worker\n", "packet.json": packet,
	})
	if !r.HasServers() {
		r = All[1]
	}
	server := filepath.Join(dir, "server")
	if err := errors.Join(os.Mkdir(server, 0o755), os.Mkdir(filepath.Join(dir, "empty"), 0o755), r.Unpack("cp1", server)); err != nil {
		t.Fatal(err)
	}
}

func runLine(t *testing.T, bin, dir, line string) (out, said string, code int) {
	t.Helper()
	words := strings.Fields(line)
	cmd := exec.CommandContext(t.Context(), filepath.Join(bin, words[0]), words[1:]...)
	var stdout, stderr bytes.Buffer
	cmd.Dir, cmd.Stdout, cmd.Stderr = dir, &stdout, &stderr
	if words[0] == "userdata" {
		cmd.Env = append(cmd.Environ(), "PATH=") // without ssh, it does not contact the example addresses
	}
	var exit *exec.ExitError
	if err := cmd.Run(); err != nil && !errors.As(err, &exit) {
		t.Fatal(err)
	}
	return stdout.String(), stderr.String(), cmd.ProcessState.ExitCode()
}

// documents are the JSON values of a text, one after the other.
func documents(t *testing.T, text string) any {
	t.Helper()
	var all []any
	for d := json.NewDecoder(strings.NewReader(text)); ; {
		var one any
		err := d.Decode(&one)
		if errors.Is(err, io.EOF) {
			return all
		}
		if err != nil {
			t.Fatalf("no JSON: %v\n%s", err, text)
		}
		all = append(all, one)
	}
}

// lacks lists what of one JSON value another one does not have: keys, elements of lists,
// words in lists of words, and values of the same kind.
func lacks(at string, before, now any) (missing []string) {
	if fmt.Sprintf("%T", before) != fmt.Sprintf("%T", now) {
		return []string{fmt.Sprintf("%s: %v; now %v", at, before, now)}
	}
	switch before := before.(type) {
	case map[string]any:
		now, _ := now.(map[string]any)
		for _, key := range slices.Sorted(maps.Keys(before)) {
			if value, has := now[key]; has {
				missing = append(missing, lacks(at+"."+key, before[key], value)...)
			} else {
				missing = append(missing, at+"."+key)
			}
		}
	case []any:
		now, _ := now.([]any)
		for i, element := range before {
			_, word := element.(string)
			switch {
			case word && !slices.Contains(now, element):
				missing = append(missing, fmt.Sprintf("%s: %q", at, element))
			case !word && i >= len(now):
				missing = append(missing, fmt.Sprintf("%s[%d]", at, i))
			case !word:
				missing = append(missing, lacks(fmt.Sprintf("%s[%d]", at, i), element, now[i])...)
			}
		}
	}
	return missing
}
