package main

import (
	"cmp"
	"encoding/json"
	"errors"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"gopkg.in/yaml.v3"

	"github.com/mustermetal/muster/cmd/userdata/internal/sshtest"
	"github.com/mustermetal/muster/pkg/cli"
	"github.com/mustermetal/muster/pkg/cluster"
)

// opensslSigner stands in for bootstrap sign, which TestDemo and TestRemote run.
const opensslSigner = `set -e
[ -e /opt/ca.crt ] || openssl req -x509 -newkey ed25519 -nodes -subj /CN=ca -keyout /opt/ca.key -out /opt/ca.crt 2>/dev/null
openssl x509 -req -CA /opt/ca.crt -CAkey /opt/ca.key -days 1 -out user.crt 2>/dev/null
echo "$@" >>/opt/signed
printf '{"version":1,"certificate":"%s","ca":"%s","issued":"%s","address":"10.0.0.2:6443","names":["10.0.0.2"]}' \
	"$(sed -z 's/\n/\\n/g' user.crt)" "$(sed -z 's/\n/\\n/g' /opt/ca.crt)" "$(date -Is)"`

func TestKubeconfig(t *testing.T) {
	t.Parallel()
	rack, home := sshtest.New(t), t.TempDir()
	rack.Add("cp1", "10.0.0.1").Install(`echo 'bootstrap: unknown command "sign"; see bootstrap --help' >&2; exit 64`)
	cp2 := rack.Add("cp2", "10.0.0.2")
	cp2.Install(opensslSigner)
	file := filepath.Join(home, "it's $(here).yaml")
	must := func(errs ...error) {
		if t.Helper(); errors.Join(errs...) != nil {
			t.Fatal(errs)
		}
	}
	must(os.WriteFile(file, []byte(`{apiVersion: muster/v1alpha1, kind: Cluster, metadata: {name: lab}, spec: {id: `+sshtest.ID+`,
  platform: nocloud, servers: {expect: 3, controlPlanes: 3, eligible: {all: true}}, discovery: [{static: [10.0.0.1, 10.0.0.2]}],
  kubernetes: {version: v1.36.3, endpoint: {local: true}, podSubnets: [10.56.0.0/16], serviceSubnets: [10.57.0.0/20]}}}`), 0o600))
	run := func(code int, want string, argv ...string) []byte {
		t.Helper()
		var messages strings.Builder
		cmd := exec.CommandContext(t.Context(), argv[0], argv[1:]...)
		cmd.Env, cmd.Stderr = []string{"HOME=" + home, "PATH=" + os.Getenv("PATH")}, &messages
		out, err := cmd.Output()
		if cmd.ProcessState.ExitCode() != code || !strings.Contains(string(out)+messages.String(), want) {
			t.Fatalf("%q: %v, want exit code %d and %q:\n%s%s", argv, err, code, want, out, &messages)
		}
		return out
	}
	command := func(args ...string) []string {
		return append([]string{"userdata", "kubeconfig", "-f", file, "--ssh-config", rack.Config, "--user", "Zoë O'Neill"}, args...)
	}

	run(cli.Usage, "is reserved", command("--user", "system:node:w1")...)
	run(cli.Usage, "between 10m and 30d", command("--for", "31d")...)
	run(cli.Unavailable, "the agent on cp1 is too old", command("--on", "10.0.0.1")...)
	if out := run(0, `"tls-server-name": "kubernetes"`, command("--static", "--for", "1d", "--server", "k8s.example.net", "-o", "json")...); !json.Valid(out) {
		t.Errorf("--static -o json printed:\n%s", out)
	}
	if _, err := os.Stat(home + "/.kube"); err == nil {
		t.Error("--static or a failed command wrote a kubeconfig")
	}

	run(0, "read-only access to https://10.0.0.2:6443", command("--read-only")...)
	var config struct {
		Users []struct {
			User map[string]struct {
				Command string
				Args    []string
			}
		}
	}
	must(yaml.Unmarshal([]byte(rack.Read(home+"/.kube/config")), &config))
	plugin := config.Users[0].User["exec"]
	argv := append([]string{plugin.Command}, plugin.Args...)
	run(0, "clientKeyData", argv...) // from the cache
	must(os.Remove(file), os.RemoveAll(home+"/.cache/muster/credentials"))
	run(0, "clientKeyData", argv...) // from the members seen last
	want := "sign -o=json --for=24h0m0s --read-only=false\n" + strings.Repeat("sign -o=json --for=1h0m0s --read-only=true\n", 2)
	if got := rack.Read(cp2.Root + "/opt/signed"); got != want {
		t.Errorf("the server ran:\n%swant:\n%s", got, want)
	}
	must(os.RemoveAll(home + "/.cache"))
	run(cli.Unavailable, "run userdata kubeconfig again", argv...)
}

func TestAPIServerAddress(t *testing.T) {
	var local, external cluster.Spec
	local.Kubernetes.Endpoint = cluster.Endpoint{Address: "api.lab.internal:6443", Local: true}
	local.Network.ElasticIPs = []cluster.ElasticIP{{Address: netip.MustParsePrefix("2001:db8::1/128")}}
	external.Kubernetes.Endpoint, external.Network = cluster.Endpoint{Address: "lb.example.net:443", External: true}, local.Network
	for text, want := range map[string]string{
		sharedAPIServer(local): "https://[2001:db8::1]:6443", sharedAPIServer(external): "https://lb.example.net:443",
		"cp1": "https://cp1:6443", "https://cp1/": "https://cp1",
		"": "", "http://cp1": "", "me@cp1": "", "cp1:70000": "", "cp1/api": "",
	} {
		if u, err := parseAPIServer(text); (err != nil) != (want == "") || err == nil && u.String() != want {
			t.Errorf("%q: got %v, %v; want %s", text, u, err, cmp.Or(want, "an error"))
		}
	}
}
