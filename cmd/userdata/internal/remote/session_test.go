package remote

import (
	"bufio"
	"bytes"
	"crypto/rand"
	"errors"
	"io"
	"net/netip"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"testing/iotest"

	"github.com/mustermetal/muster/cmd/userdata/internal/sshtest"
	"github.com/mustermetal/muster/pkg/cli"
	"github.com/mustermetal/muster/pkg/cluster"
)

var awkward = []string{
	"a b", `"double"`, "it's", "$(touch /run/injected)", "`touch /run/injected`", "; touch /run/injected #", "-n", "--",
	"-oProxyCommand=x", `back\slash\c\0101`, "line\nbreak\n", "*", "~", "!!", "%s", "dot.", " ", "日本",
}

func clusterAt(t *testing.T, rack *sshtest.Rack, addresses ...string) *Cluster {
	t.Helper()
	c := &Cluster{Options: Options{Config: rack.Config}, Cache: filepath.Join(t.TempDir(), "members.json")}
	c.File.Spec.ID = sshtest.ID
	for _, a := range addresses {
		c.File.Spec.Discovery = append(c.File.Spec.Discovery, cluster.Discovery{Static: []netip.Addr{netip.MustParseAddr(a)}})
	}
	return c
}

func connect(t *testing.T, c *Cluster, need Need, want string) *Session {
	t.Helper()
	s, err := c.Connect(t.Context(), need)
	must(t, err)
	t.Cleanup(s.Close)
	if s.Name != want {
		t.Fatalf("connected to %s, want %s", s.Name, want)
	}
	return s
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func wantError(t *testing.T, err error, code int, text string) {
	t.Helper()
	if err == nil || cli.CodeOf(err) != code || !strings.Contains(err.Error(), text) {
		t.Fatalf("got exit code %d and %v, want %d and %q", cli.CodeOf(err), err, code, text)
	}
}

func TestArgumentsArriveUnchanged(t *testing.T) {
	rack := sshtest.New(t)
	rack.Add("cp1", "192.0.2.1").Install(`id -u; printf '[%s]' "$@"; cat; echo refused >&2; exit 77`)
	var everyByte []byte
	for b := range byte(255) {
		everyByte = append(everyByte, b+1)
	}
	args := append([]string{"", string(everyByte)}, awkward...)
	for _, user := range append([]string{"root"}, sshtest.Shells...) {
		t.Run(user, func(t *testing.T) {
			if _, err := exec.LookPath(user); err != nil && user != "root" {
				t.Skip(err)
			}
			c := clusterAt(t, rack, "192.0.2.1")
			c.User = user
			out, err := connect(t, c, ControlPlane, "cp1").Bootstrap(t.Context(), []byte("\n~.\x00input"), args...)
			wantError(t, err, 77, "cp1: refused")
			if want := "0\n[" + strings.Join(args, "][") + "]\n~.\x00input"; string(out) != want {
				t.Errorf("got %q, want %q", out, want)
			}
		})
	}
}

func TestFiles(t *testing.T) {
	rack := sshtest.New(t)
	server := rack.Add("cp1", "192.0.2.1")
	c := clusterAt(t, rack, "192.0.2.1")
	c.User = "bash"
	s := connect(t, c, AnyServer, "cp1")
	large := make([]byte, 2*maxInMemory+1)
	_, _ = rand.Read(large)
	files := map[string][]byte{"-dir/large": large, "empty": nil}
	for _, name := range awkward {
		files[name] = []byte(name)
	}
	for name, content := range files {
		must(t, s.Upload(t.Context(), name, bytes.NewReader(content), int64(len(content))))
		file, err := s.Stat(t.Context(), name)
		must(t, err)
		var got bytes.Buffer
		if must(t, s.Download(t.Context(), file, &got)); !bytes.Equal(got.Bytes(), content) {
			t.Errorf("%q changed on the way", name)
		}
	}
	wantError(t, s.Download(t.Context(), File{"a b", 3, "00"}, io.Discard), 1, "corrupt")
	wantError(t, s.Upload(t.Context(), "../outside", nil, 0), 1, "relative path")
	must(t, s.in.Close())
	s.wait()
	for _, pattern := range []string{"/run/muster-ssh*", "/var/tmp/*", "/run/injected"} {
		if left, _ := filepath.Glob(server.Root + pattern); len(left) > 0 {
			t.Errorf("left on the server: %v", left)
		}
	}
	s = connect(t, c, AnyServer, "cp1")
	if err := s.Upload(t.Context(), "shrunk", strings.NewReader("short"), 100); !errors.Is(err, io.ErrUnexpectedEOF) {
		t.Errorf("uploading a truncated file: %v", err)
	}
}

// Without its last arguments, a command can mean something else.
func TestTruncatedRequestDoesNotRun(t *testing.T) {
	rack := sshtest.New(t)
	rack.Add("cp1", "192.0.2.1")
	s := connect(t, clusterAt(t, rack, "192.0.2.1"), AnyServer, "cp1")
	_, err := s.in.Write(bytes.TrimSuffix(encode("run", "echo", "ran"), []byte("\n")))
	must(t, errors.Join(err, s.in.Close()))
	if out, _ := io.ReadAll(s.out); len(out) > 0 {
		t.Errorf("the server replied %q", out)
	}
}

func TestMarkerAcrossReads(t *testing.T) {
	r := bufio.NewReader(iotest.OneByteReader(strings.NewReader("MAMARMARK7\nnext MAR")))
	var out strings.Builder
	if code, err := copyReply(&out, r, []byte("MARK")); code != 7 || err != nil || out.String() != "MAMAR" {
		t.Errorf("got %q, %d, %v", &out, code, err)
	}
	if _, err := copyReply(&out, r, []byte("MARK")); !errors.Is(err, ErrLost) || out.String() != "MAMARnext MAR" {
		t.Errorf("got %q, %v", &out, err)
	}
}
