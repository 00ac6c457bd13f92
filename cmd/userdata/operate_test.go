package main

import (
	"bytes"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/mustermetal/muster/cmd/userdata/internal/follow"
	"github.com/mustermetal/muster/cmd/userdata/internal/sshtest"
	"github.com/mustermetal/muster/pkg/cli"
	"github.com/mustermetal/muster/pkg/layout"
	"github.com/mustermetal/muster/pkg/member"
)

// remoteRack is a working directory with a cluster file, and two servers whose bootstrap is a script.
type remoteRack struct {
	*sshtest.Rack
	t        *testing.T
	cp1, cp2 *sshtest.Server
}

const remoteClusterFile = `apiVersion: muster/v1alpha1
kind: Cluster
metadata: {name: lab}
spec:
  id: ` + sshtest.ID + `
  platform: nocloud
  servers: {expect: 3, controlPlanes: 1}
  discovery: [{static: [10.99.14.1]}]
  kubernetes: {version: v1.36.3}
`

// dropConnection is a line for a bootstrap script. Its parent is the session's shell.
const dropConnection = `kill -9 $PPID; exit`

var remoteCA = "sha256:" + strings.Repeat("c", 64)

func newRemoteRack(t *testing.T) *remoteRack {
	t.Helper()
	r := &remoteRack{Rack: sshtest.New(t), t: t}
	r.cp1, r.cp2 = r.Add("cp1", "10.99.14.1"), r.Add("cp2", "10.99.14.2")
	for _, s := range []*sshtest.Server{r.cp1, r.cp2} {
		s.Write(layout.Members, `{"content": [{"name": "cp1", "address": "10.99.14.1"}, {"name": "cp2", "address": "10.99.14.2"}]}`)
		s.Write("/run/status", statusJSON(member.UpkeepStatus{}))
		s.Write("/run/log", "")
	}
	t.Chdir(t.TempDir())
	t.Setenv("XDG_CACHE_HOME", t.TempDir())
	t.Setenv("MUSTER_SSH_CONFIG", r.Config)
	t.Setenv("MUSTER_SSH_USER", "dash")
	interval := pollInterval
	pollInterval = time.Millisecond
	t.Cleanup(func() { pollInterval = interval })
	r.write("cluster.yaml", remoteClusterFile)
	r.write("lab.secret", strings.Repeat("A", 43)+"=\n")
	return r
}

func statusJSON(upkeep member.UpkeepStatus) string {
	var servers []member.Status
	for i := range byte(2) {
		m := member.Status{Time: time.Now(), Upkeep: upkeep, Decree: member.Decree{State: "sealed", CAHash: remoteCA}}
		m.Member = member.Member{Name: fmt.Sprint("cp", i+1), Address: netip.AddrFrom4([4]byte{10, 99, 14, i + 1}), Role: member.ControlPlane, Phase: member.Ready}
		m.Spec.Revision, m.Upkeep.Kubelet, m.Agent.SHA256 = 4, "v1.36.3", "abc"
		servers = append(servers, m)
	}
	data, _ := json.Marshal(map[string]any{"version": 1, "servers": servers})
	return string(data)
}

// install gives both servers a bootstrap that logs its arguments, and matches them against shell cases.
func (r *remoteRack) install(cases string) {
	for _, s := range []*sshtest.Server{r.cp1, r.cp2} {
		s.Install("echo \"$*\" >>/run/log\ncase $* in\n" + cases + "\nstatus*) cat /run/status ;;\nesac")
	}
}

func (r *remoteRack) logs() string {
	return r.Read(r.cp1.Root+"/run/log") + r.Read(r.cp2.Root+"/run/log")
}

func (r *remoteRack) write(name, content string) {
	r.t.Helper()
	if err := errors.Join(os.MkdirAll(filepath.Dir(name), 0o700), os.WriteFile(name, []byte(content), 0o600)); err != nil {
		r.t.Fatal(err)
	}
}

// expect runs userdata, checks its exit code and that it prints want, and returns its standard output.
func (r *remoteRack) expect(code int, want string, args ...string) string {
	r.t.Helper()
	var out, messages bytes.Buffer
	got := program().Run(r.t.Context(), args, cli.Streams{In: strings.NewReader("input"), Out: &out, Err: &messages})
	if got != code || !strings.Contains(out.String()+messages.String(), want) {
		r.t.Fatalf("userdata %q exited with %d, want %d and %q:\n%s%s", args, got, code, want, &out, &messages)
	}
	return out.String()
}

func TestRemoteRun(t *testing.T) {
	r := newRemoteRack(t)
	r.expect(0, `[remove][--on][-f][--][a 'b' "$(id)"][]input`, "run", "--on", "cp2", "--stdin", "--", "remove", "--on", "-f", "--", `a 'b' "$(id)"`, "")
	r.expect(64, "--on NAME", "run", "--", "reset", "--yes")
	r.expect(64, "userdata support", "run", "--on", "cp1", "--", "support")
	r.expect(64, "expected a node name", "run", "--on", "-oProxyCommand=id", "--", "status")
	r.expect(64, "invalid login user", "run", "--ssh-user", "$(id)", "--", "status")

	const snapshot = `my backups/-it's $(id).age`
	r.write(snapshot, "data,")
	r.write("keys/key.txt", "identity")
	r.install(`restore*) cat "$3" "${4#*=}"; exit 77 ;; remove*) ` + dropConnection + ` ;;`)
	r.expect(77, "data,identity", "run", "--upload", snapshot, "--upload", "keys/key.txt", "--", "restore", "--from", snapshot, "--key=keys/key.txt")
	r.expect(69, "may still be running", "run", "--", "remove", "w1", "--yes")
	if n := strings.Count(r.logs(), "remove"); n != 1 {
		t.Errorf("the command ran %d times", n)
	}
}

func TestRemoteApply(t *testing.T) {
	r := newRemoteRack(t)
	r.write("cluster.yaml", remoteClusterFile+`  addons: [{name: a, file: "-it's $(id).yaml"}]`)
	r.write("-it's $(id).yaml", "{apiVersion: v1, kind: Namespace, metadata: {name: a}}\n")
	const reply = `apply*) ls >>/run/log; echo '{"was": 3, "is": 4, "next": ["a note"], "drift": "kept"}' ;;`
	r.install(reply)
	r.expect(0, "a note\nDry run", "apply")
	if log := r.logs(); strings.Contains(log, "--yes") || strings.Contains(log, "secret") || !strings.Contains(log, "-it's $(id).yaml") {
		t.Errorf("the dry run sent:\n%s", log)
	}

	// The server is lost after it saves the revision, and the other server's agent restarts.
	r.cp1.Install("case $* in " + reply + " *) " + dropConnection + "; esac; echo $* >>/run/log")
	r.cp2.Install("case $* in " + reply + " *) mkdir /run/restarted && exit 69; cat /run/status; exit; esac; echo $* >>/run/log")
	var got struct {
		Drift   string
		Rollout follow.Progress
	}
	if err := json.Unmarshal([]byte(r.expect(0, "rolled out to 2 servers", "apply", "--yes", "-o", "json")), &got); err != nil || got.Drift != "kept" || got.Rollout.State != follow.Complete {
		t.Errorf("got %+v, %v", got, err)
	}
	if n := strings.Count(r.logs(), "--revision 3 --yes"); n != 1 {
		t.Errorf("the revision was saved %d times", n)
	}

	r.cp2.Write("/run/status", statusJSON(member.UpkeepStatus{Task: member.TaskConfigure, State: member.UpkeepRolledBack, Detail: "unknown flag"}))
	r.expect(3, "rolled back on cp1: unknown flag", "apply", "--yes")
	r.cp2.Write("/run/status", statusJSON(member.UpkeepStatus{Task: member.TaskConfigure, State: member.UpkeepWaiting}))
	r.expect(1, "timed out", "apply", "--yes", "--timeout", "50ms")
	r.write("cluster.yaml", remoteClusterFile+"  upkeep: {paused: true}\n")
	r.expect(0, "deferred on 2 servers", "apply", "--yes")
	r.write("cluster.yaml", remoteClusterFile+"secret: "+r.Read("lab.secret"))
	r.expect(65, "secret", "apply", "--yes")
}

func TestConfirm(t *testing.T) {
	for answer, want := range map[string]bool{"y\n": true, "YES\r\n": true, "\n": false, "": false, "no\n": false} {
		if got := confirm(t.Context(), cli.Streams{In: strings.NewReader(answer), Err: io.Discard}, ""); got != want {
			t.Errorf("%q: got %v", answer, got)
		}
	}
}

func TestRemoteWaitAndJoin(t *testing.T) {
	r := newRemoteRack(t)
	r.install("")
	booted := filepath.Join(t.TempDir(), "booted") // the first connection is refused
	r.Configure("10.99.14.1", fmt.Sprintf("ProxyCommand sh -c 'mkdir %s || exec %s'", booted, strings.Join(r.cp1.Command(), " ")))
	r.expect(0, "healthy: 2 servers", "wait", "--servers", "2")
	r.expect(0, "ca: "+remoteCA, "render", "--join")
	r.cp1.ChangeHostKey()
	r.cp2.ChangeHostKey()
	r.expect(77, "host key has changed", "wait", "--accept-new-host-keys")
}

func TestRemoteDownloads(t *testing.T) {
	r := newRemoteRack(t)
	const content, file = "\x00\x1b\xff\r\n", `-it's $(id).age`
	one := storedSnapshot{Snapshot: member.Snapshot{Size: int64(len(content)), SHA256: fmt.Sprintf("%x", sha256.Sum256([]byte(content)))}, Servers: []string{"cp1", "cp2"}}
	described, _ := json.Marshal(one)
	r.install(fmt.Sprintf(`*--list*) echo '{"snapshots": [%s]}' ;; snapshot*) echo '%[1]s' ;; support*) echo bundle >"$2" ;;`, described))
	r.cp1.Write(layout.Snapshots+"/"+one.Name(), "wrong")
	r.cp2.Write(layout.Snapshots+"/"+one.Name(), content)
	r.expect(1, "corrupt", "snapshot", "--on", "cp1")
	if left, _ := filepath.Glob("*etcd*"); len(left) > 0 {
		t.Errorf("a failed download left %v", left)
	}
	r.expect(0, "trying the copy on cp2", "snapshot", "--on", "cp1", "--from", "latest", "--", file)
	if info, err := os.Stat(file); err != nil || info.Mode() != 0o600 || r.Read(file) != content {
		t.Errorf("got %v, %v", info, err)
	}
	r.expect(1, "already exists", "support", "--", file)
	if got := r.Read(strings.TrimSpace(r.expect(0, ".tar.gz", "support"))); got != "bundle\n" {
		t.Errorf("got %q", got)
	}
}

func TestRemoteRotateResumes(t *testing.T) {
	r := newRemoteRack(t)
	r.install(`rotate*) if rm /run/fail; then ` + dropConnection + `; fi; mkdir /run/$2 && exit 77; echo $2 $(cat) >>/run/steps ;;`)
	r.cp2.Write("/run/fail", "")
	r.expect(64, "not an unreachable member", "rotate", "--rollout", "--skip", "cp2")
	r.expect(69, "unfinished", "rotate", "--rollout")
	secret := r.Read("lab.secret")
	if secret == r.Read("lab.secret.old") || strings.Contains(r.logs(), "use") {
		t.Fatalf("the secret is unchanged, or the second round started early:\n%s", r.logs())
	}
	r.expect(0, "Resuming", "rotate", "--rollout")
	if got := r.Read(r.cp2.Root + "/run/steps"); got != "accept "+secret+"use "+secret+"forget "+secret {
		t.Errorf("cp2 received:\n%s", got)
	}
	if _, err := os.Stat("lab.secret.old"); err == nil || strings.Contains(r.logs(), strings.TrimSpace(secret)) {
		t.Error("the old secret remains, or the new one was an argument")
	}
}
