package host

import (
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"log"
	"log/slog"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"testing"

	"github.com/google/go-containerregistry/pkg/name"
	"github.com/google/go-containerregistry/pkg/registry"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/random"
	"github.com/google/go-containerregistry/pkg/v1/remote"

	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/layout"
	"github.com/mustermetal/muster/test/corporate"
	"github.com/mustermetal/muster/units"
)

// daemon runs the real containerd with the environment that its unit specifies.
type daemon struct {
	Units
	t            *testing.T
	program, log string
	cmd          *exec.Cmd
}

func (d *daemon) Start(context.Context, string) error { return nil }

func (d *daemon) Restart(_ context.Context, unit string) error {
	d.stop()
	script := "set -a\n"
	for line := range strings.Lines(string(units.For(layout.Local.Move)[unit])) {
		if pair, ok := strings.CutPrefix(line, "Environment="); ok {
			script += pair
		} else if file, ok := strings.CutPrefix(line, "EnvironmentFile=-"); ok {
			script += fmt.Sprintf("! [ -e %s ] || . %[1]s\n", strings.TrimSpace(file))
		}
	}
	d.log = filepath.Join(d.t.TempDir(), "log")
	d.cmd = exec.Command("sh", "-c", script+`exec "$0" --log-level debug >"$1" 2>&1`, d.program, d.log)
	d.cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	err := d.cmd.Start()
	corporate.AwaitLog(d.t, d.log, "containerd successfully booted")
	return err
}

func (d *daemon) stop() {
	if d.cmd == nil {
		return
	}
	d.cmd.Process.Kill()
	d.cmd.Wait()
	logged, _ := os.ReadFile(d.log)
	basic := base64.StdEncoding.EncodeToString([]byte(corporate.RegistryUser + ":" + corporate.RegistryPassword))
	if strings.Contains(string(logged), corporate.ProxyPassword) || strings.Contains(string(logged), basic) {
		d.t.Error("containerd logged a password")
	}
}

// registryWith returns a registry that has an image in each of some repositories.
func registryWith(t *testing.T, repositories ...string) http.Handler {
	t.Helper()
	handler := registry.New(registry.Logger(log.New(io.Discard, "", 0)))
	l := corporate.Listen(t, 0)
	corporate.Serve(t, l, handler)
	for _, repository := range repositories {
		image, errImage := random.Image(100, 1)
		config, errConfig := image.ConfigFile()
		config.OS, config.Architecture = "linux", runtime.GOARCH
		image, errMutate := mutate.ConfigFile(image, config)
		ref, errRef := name.ParseReference(l.Addr().String() + "/" + repository + ":1")
		if err := errors.Join(errImage, errConfig, errMutate, errRef, remote.Write(ref, image)); err != nil {
			t.Fatal(err)
		}
	}
	return handler
}

func TestRealContainerdPullsThroughProxy(t *testing.T) {
	cache, _ := os.UserCacheDir()
	found, _ := filepath.Glob(filepath.Join(cache, "muster/components-*/bin/containerd"))
	if len(found) == 0 {
		t.Skip("no containerd; make e2e builds one")
	}
	if !corporate.Isolated(t) {
		return
	}
	// Each client pulls its own images, so that none finds the layers of another.
	clients := []string{"ctr", "ctr-local", "cri", "cri-local"}
	var repositories []string
	for _, client := range clients {
		for _, kind := range []string{"basic", "bearer", "plain", "hub/library", "default", "system"} {
			repositories = append(repositories, kind+"/"+client)
		}
	}
	images, proxy := registryWith(t, repositories...), corporate.StartProxy(t, "127.0.0.1")
	trusted, own, system := corporate.NewCA(t), corporate.NewCA(t), corporate.NewCA(t)
	own.Serve(t, corporate.Listen(t, 5000), corporate.BasicAuth(images))
	trusted.Serve(t, corporate.Listen(t, 443), corporate.TokenAuth(images, "https://auth.corp.test"))
	system.Serve(t, corporate.Listen(t, 5002), images)
	corporate.Serve(t, corporate.Listen(t, 5001), images)

	prefix := layout.Prefix(filepath.Dir(filepath.Dir(found[len(found)-1])))
	d := &daemon{t: t, program: prefix.Bin() + "/containerd"}
	defer d.stop()
	h := &Host{Root: "/", Prefix: prefix, Units: d, Run: Run, Write: os.WriteFile, Log: slog.Default()}
	if err := h.syncFile(configFile{"/etc/pki/tls/certs/ca-bundle.crt", system.PEM, 0o644}); err != nil { // as on RHEL
		t.Fatal(err)
	}
	configure := func(proxyURL string, change func(*cluster.Spec)) {
		h.Cluster.Spec = cluster.Spec{
			Proxy: cluster.Proxy{HTTP: proxyURL, HTTPS: proxyURL}, Trust: cluster.Trust{CAs: []string{trusted.PEM}},
			Registries: []cluster.Registry{
				{Name: "registry.corp.test:5000", CA: own.PEM, Username: corporate.RegistryUser, Password: corporate.RegistryPassword},
				{Name: "registry.corp.test", Username: corporate.RegistryUser, Password: corporate.RegistryPassword},
				{Name: "registry.corp.test:5001", PlainHTTP: true},
				{Name: "registry.corp.test:5002"},
				{Name: "hub.corp.test", Mirrors: []string{"https://mirror.corp.test:1", "https://registry.corp.test:5000/v2/hub"}},
				{Name: cluster.DefaultRegistry, Mirrors: []string{"https://registry.corp.test"}},
			},
		}
		if change != nil {
			change(&h.Cluster.Spec)
		}
		if err := h.startContainerd(t.Context(), sandboxImage); err != nil {
			t.Fatal(err)
		}
	}
	// Without crictl, the agent falls back to ctr.
	onlyCtr := layout.Prefix(t.TempDir())
	if err := errors.Join(os.Mkdir(onlyCtr.Bin(), 0o755), os.Symlink(prefix.Bin()+"/ctr", onlyCtr.Bin()+"/ctr")); err != nil {
		t.Fatal(err)
	}
	pull := func(client, image string) error {
		switch client {
		case "ctr":
			return Containers{onlyCtr, Run, "/"}.pull(t.Context(), image)
		case "ctr-local":
			_, err := Run(t.Context(), "sh", "-ac", `. "$0"; SSL_CERT_DIR=/etc/muster/ca.d exec "$@"`, layout.ProxyEnv, prefix.Bin()+"/ctr", "images", "pull", "--local", "--hosts-dir", registries, image)
			return err
		}
		return Containers{prefix, Run, "/"}.pull(t.Context(), image)
	}
	for _, client := range clients {
		configure(proxy.URL, func(s *cluster.Spec) {
			s.Containerd.Extra = map[string]map[string]any{"io.containerd.cri.v1.images": {"use_local_image_pull": client == "cri-local"}}
		})
		for _, repository := range []string{"registry.corp.test:5000/basic", "registry.corp.test/bearer", "registry.corp.test:5001/plain", "registry.corp.test:5002/system", "hub.corp.test/library", "other.corp.test/default"} {
			if err := pull(client, repository+"/"+client+":1"); err != nil {
				t.Errorf("%s: %v", client, err)
			}
		}
	}

	const basic, bearer = "registry.corp.test:5000/basic/cri:1", "registry.corp.test/bearer/cri:1"
	for _, row := range []struct {
		proxy, image, want string
		change             func(*cluster.Spec)
	}{
		{proxy.URL, basic, "password in spec.registries", func(s *cluster.Spec) { s.Registries[0].Password = "wrong" }},
		{proxy.URL, bearer, "password in spec.registries", func(s *cluster.Spec) { s.Registries[1].Password = "wrong" }},
		{proxy.URL, basic, "spec.trust.cas", func(s *cluster.Spec) { s.Registries = nil }},
		{proxy.URL, "registry.corp.test:5001/plain/cri:1", "set plainHTTP", func(s *cluster.Spec) { s.Registries = nil }},
		{proxy.URL, corporate.BlockedHost + "/image:1", "spec.proxy.noProxy", func(s *cluster.Spec) { s.Registries = nil }},
		{"http://127.0.0.1:3128", basic, "password in spec.proxy", nil},
		{proxy.URL + "0", basic, "check spec.proxy.http", nil},
	} {
		configure(row.proxy, row.change)
		for _, client := range []string{"ctr", "cri"} {
			if err := pull(client, row.image); err == nil || !strings.Contains(err.Error(), row.want) || strings.Contains(err.Error(), corporate.ProxyPassword) {
				t.Errorf("%s: got %v, expected %q and no password", client, err, row.want)
			}
		}
	}
}
