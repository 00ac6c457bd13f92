package hostsetup

import (
	"bytes"
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/fstest"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/mustermetal/muster/pkg/internal/hostos"
)

// fake records commands and swapoff calls. It never touches this machine.
type fake struct {
	Server
	log   bytes.Buffer
	calls []string
	reply func(command string, env []string) (string, error)
}

func newFake(t *testing.T, files map[string]string) *fake {
	t.Helper()
	f, tree := &fake{reply: func(string, []string) (string, error) { return "", nil }}, fstest.MapFS{}
	for name, text := range files {
		tree[name] = &fstest.MapFile{Data: []byte(text)}
	}
	f.Server = Server{Root: t.TempDir(), Log: &f.log,
		Exec: func(_ context.Context, env []string, name string, args ...string) ([]byte, error) {
			command := name + " " + strings.Join(args, " ")
			f.calls = append(f.calls, command)
			out, err := f.reply(command, env)
			return []byte(out), err
		},
		Swapoff: func(path string) error {
			f.calls = append(f.calls, "swapoff "+path)
			return nil
		},
	}
	if err := os.CopyFS(f.Root, tree); err != nil {
		t.Fatal(err)
	}
	return f
}

var debian = map[string]string{"etc/os-release": "ID=debian", "usr/bin/apt-get": ""}

func TestDisableSwap(t *testing.T) {
	const disk = "UUID=1 / ext4 defaults 0 1\n"
	f := newFake(t, map[string]string{
		"etc/fstab":                           disk + "/swap.img\tnone\tswap\tsw\t0\t0\n",
		"proc/swaps":                          "Filename Type\n/swap.img file\n/dev/zram0 partition\n",
		"lib/systemd/system/zramswap.service": "",
	})
	fstab := filepath.Join(f.Root, "etc/fstab")
	if err := errors.Join(os.Chmod(fstab, 0o600), f.Do(t.Context(), Request{DisableSwap: true})); err != nil {
		t.Fatal(err)
	}
	if diff := cmp.Diff([]string{"systemctl daemon-reload", "swapoff /swap.img", "swapoff /dev/zram0"}, f.calls); diff != "" {
		t.Error(diff)
	}
	for path, want := range map[string]string{
		"/etc/fstab":      disk + "# Disabled by muster: /swap.img\tnone\tswap\tsw\t0\t0\n",
		hostos.SwapDropIn: neverStart,
		"/etc/systemd/system/zramswap.service.d/90-muster.conf":    neverStart,
		"/etc/systemd/system/zram-config.service.d/90-muster.conf": "",
	} {
		if got := hostos.Read(f.Root, path); got != want {
			t.Errorf("%s is %q, want %q", path, got, want)
		}
	}
	if info, _ := os.Stat(fstab); info.Mode() != 0o600 {
		t.Errorf("fstab has mode %v", info.Mode())
	}
}

func TestContainerKeepsTheHostsSwap(t *testing.T) {
	f := newFake(t, map[string]string{"proc/swaps": "Filename Type\n/swap.img file\n", "run/systemd/container": ""})
	if err := f.Do(t.Context(), Request{DisableSwap: true}); err == nil || len(f.calls) > 0 {
		t.Errorf("got %v after %q", err, f.calls)
	}
}

func TestInstallRefreshesStaleLists(t *testing.T) {
	f, updated := newFake(t, debian), false
	f.reply = func(command string, env []string) (string, error) {
		if !slices.Contains(env, "DEBIAN_FRONTEND=noninteractive") {
			t.Errorf("%s may ask questions", command)
		}
		if strings.HasPrefix(command, "apt-get update") {
			updated = true
			return "E: one repository is unreachable", errors.New("exit status 100")
		}
		if !updated {
			return "E: Unable to locate package mount", errors.New("exit status 100")
		}
		return "", nil
	}
	if err := f.Do(t.Context(), Request{Packages: []string{"mount"}}); err != nil || len(f.calls) != 4 || !strings.HasSuffix(f.calls[3], " mount") {
		t.Errorf("got %v after %q", err, f.calls)
	}
}

func TestProxyCredentialsStayPrivate(t *testing.T) {
	const proxy = "http_proxy=http://user:hunter2@proxy.example.net:3128"
	f := newFake(t, debian)
	f.reply = func(_ string, env []string) (string, error) {
		return "cannot connect with " + env[len(env)-1], errors.New("exit status 100")
	}
	c := &Client{Dir: t.TempDir()}
	c.Start = func(ctx context.Context) error {
		if info, err := os.Stat(filepath.Join(c.Dir, requestFile)); err != nil || info.Mode() != 0o600 {
			t.Errorf("the request: %v, %v", info, err)
		}
		return f.Serve(ctx, c.Dir)
	}
	err := c.Do(t.Context(), Request{Packages: []string{"mount"}, ProxyEnv: []string{proxy}})
	if err == nil || !strings.Contains(err.Error(), "REDACTED@proxy.example.net") {
		t.Fatalf("got %v", err)
	}
	visible := err.Error() + f.log.String() + strings.Join(f.calls, " ") + hostos.Read(c.Dir, requestFile) + hostos.Read(c.Dir, replyFile)
	if strings.Contains(visible, "hunter2") {
		t.Errorf("the password is visible: %s", visible)
	}
}

func TestInvalidRequestsChangeNothing(t *testing.T) {
	for request, want := range map[string]string{
		`{"packages": ["--purge"]}`:                                                           "invalid package name",
		`{"packages": ["systemd-"]}`:                                                          "invalid package name",
		`{"packages": ["./a.deb"]}`:                                                           "invalid package name",
		`{"packages": ["mount"], "proxyEnv": ["PATH=/tmp"]}`:                                  "may only set",
		`{"firewall": {"name": "other"}}`:                                                     "unknown firewall",
		`{"firewall": {"name": "ufw", "rules": [{}]}}`:                                        "neither a source nor a destination",
		`{"firewall": {"name": "ufw", "rules": [{"from": "10.0.0.0/8", "protocol": "tcp"}]}}`: "either ports or a source port",
		`{"firewall": {"name": "ufw", "rules": [{"from": "10.0.0.0/8", "protocol": "x", "ports": [{}]}]}}`: "invalid protocol",
		`{"reboot": true}`: "unknown field",
	} {
		f := newFake(t, map[string]string{requestFile: request})
		if err := f.Serve(t.Context(), f.Root); err == nil || !strings.Contains(err.Error(), want) || len(f.calls) > 0 {
			t.Errorf("%s: got %v after %q, want %q", request, err, f.calls, want)
		}
	}
}

func TestClientWaitsForItsOwnRequestAndPauses(t *testing.T) {
	f := newFake(t, debian)
	synctest.Test(t, func(t *testing.T) {
		c, earlierRun := &Client{Dir: t.TempDir(), Pause: time.Minute}, true
		c.Start = func(ctx context.Context) error {
			if earlierRun { // started before the agent restarted
				earlierRun = false
				return errors.Join(errors.New("failed"), os.WriteFile(filepath.Join(c.Dir, replyFile), []byte(`{"error": "earlier"}`), 0o600))
			}
			return f.Serve(ctx, c.Dir)
		}
		for i, want := range []int{1, 1, 2} {
			if err := c.Do(t.Context(), Request{Packages: []string{"mount"}}); err != nil || len(f.calls) != want {
				t.Errorf("attempt %d: got %v after %d commands, want %d", i, err, len(f.calls), want)
			}
			time.Sleep(40 * time.Second)
		}
	})
}

func TestNetworkManager(t *testing.T) {
	for name, c := range map[string]struct {
		profile           string
		reload            error
		configured, hasLo bool
	}{
		"stock":            {"[connection]\ntype=ethernet\n", nil, true, true},
		"loopback profile": {"[connection]\ntype=loopback\n", nil, true, false},
		"reload fails":     {"", errors.New("exit status 1"), false, false},
	} {
		f := newFake(t, map[string]string{"etc/NetworkManager/system-connections/a.nmconnection": c.profile})
		f.reply = func(string, []string) (string, error) { return "", c.reload }
		err := f.Do(t.Context(), Request{NetworkManager: true})
		conf := hostos.Read(f.Root, NetworkManagerFile)
		if !errors.Is(err, c.reload) || NetworkManagerConfigured(f.Root) != c.configured ||
			strings.Contains(conf, "interface-name:cali*;") != c.configured || strings.Contains(conf, "interface-name:lo\n") != c.hasLo {
			t.Errorf("%s: got %v and %q", name, err, conf)
		}
	}
}
