package machines

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/mustermetal/muster/test/faults/fabric"
	"github.com/mustermetal/muster/test/rig/machine"
)

// router is the one address of a rack that is no server. Nothing lies behind it.
const router = "10.99.19.1"

const birdConfig = `log stderr all;
router id ` + router + `;
protocol device {}
protocol kernel { ipv4 { export where source = RTS_BGP; }; merge paths yes; }
protocol bgp servers { local ` + router + ` as 65530; neighbor range 10.99.19.0/24 as 65000; passive; error wait time 1, 2; ipv4 { import all; export none; }; }
`

// slowdown is how many real seconds a second of the rack lasts. In real time the timers and probes
// of a control plane fill both emulated processors, and its start drowns in time-outs.
const slowdown = 6

// rack is a network namespace with a bridge, a router that speaks BGP, DHCP, a DNS that knows no name, and a web server.
type rack struct {
	*site
	netns string
	dir   string // what the web server has
	logs  string
	began time.Time
}

// slowly is a command that goes by the rack's clock.
func (r *rack) slowly(t *testing.T, argv ...string) []string {
	library, _ := filepath.Glob("/usr/lib/*/faketime/libfaketimeMT.so.1")
	if library == nil {
		t.Fatal("libfaketime is missing; test/need.sh machines installs it")
	}
	now := r.began.Add(time.Since(r.began) / slowdown).UTC().Format(time.DateTime)
	return append([]string{"env", "TZ=UTC", "LD_PRELOAD=" + library[0], "NO_FAKE_STAT=1", fmt.Sprintf("FAKETIME=@%s x%g", now, 1.0/slowdown)}, argv...)
}

func newRack(t *testing.T, s *site, name string) *rack {
	r := &rack{site: s, netns: fmt.Sprintf("muster-%s-%d", name, os.Getpid()), dir: t.TempDir(), logs: filepath.Join(s.logs, name), began: time.Now()}
	must(t, os.MkdirAll(r.logs, 0o755))
	run(t, "ip", "netns", "add", r.netns)
	t.Cleanup(func() {
		_, err := machine.Output(context.WithoutCancel(t.Context()), "ip", "netns", "delete", r.netns)
		must(t, err)
	})
	run(t, machine.InNetns(r.netns, "sh", "-ec", "ip link set lo up; ip link add rack up type bridge; ip address add "+router+"/24 dev rack; echo 1 > /proc/sys/net/ipv4/ip_forward")...)
	write(t, filepath.Join(r.dir, "bird.conf"), birdConfig)
	r.start(t, "bird", "bird", "-f", "-c", filepath.Join(r.dir, "bird.conf"), "-s", filepath.Join(r.dir, "bird.sock"))
	r.start(t, "dnsmasq", "dnsmasq", "--no-daemon", "--conf-file=/dev/null", "--no-resolv", "--no-hosts", "--address=/#/", "--leasefile-ro", "--dhcp-range=10.99.19.0,static",
		"--dhcp-host="+mac(12)+",10.99.19.12", "--dhcp-option=option:dns-server,"+router, "--dhcp-boot=http://"+router+"/rack.ipxe")
	var l net.Listener
	must(t, fabric.In(machine.NetnsPath(r.netns), func() (err error) {
		l, err = net.Listen("tcp", router+":80")
		return err
	}))
	web := &http.Server{Handler: http.FileServer(http.Dir(r.dir)), ReadHeaderTimeout: time.Minute}
	go func() { _ = web.Serve(l) }() // ends with Close
	t.Cleanup(func() { _ = web.Close() })
	return r
}

// process runs until it ends by itself, is killed, or the test ends.
type process struct {
	*os.Process
	ended <-chan struct{}
}

func (r *rack) start(t *testing.T, log string, argv ...string) process {
	t.Helper()
	out, err := os.OpenFile(filepath.Join(r.logs, log+".log"), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	must(t, err)
	defer out.Close()
	argv = machine.InNetns(r.netns, r.slowly(t, argv...)...)
	cmd := exec.Command(argv[0], argv[1:]...)
	cmd.Stdout, cmd.Stderr, cmd.SysProcAttr = out, out, &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	started, ended := make(chan error), make(chan struct{})
	go func() {
		runtime.LockOSThread() // the signal comes when this thread ends
		defer close(ended)
		started <- cmd.Start()
		if _ = cmd.Wait(); cmd.Process != nil { // the log says how
			for _, name := range []string{"faketime_shm_", "sem.faketime_sem_"} {
				_ = os.Remove(fmt.Sprint("/dev/shm/", name, cmd.Process.Pid)) // only one that is killed leaves them
			}
		}
	}()
	must(t, <-started)
	p := process{cmd.Process, ended}
	t.Cleanup(p.kill)
	return p
}

func (p process) kill() {
	_ = p.Kill() // it may have ended
	<-p.ended
}

// server is a machine of QEMU, in software emulation.
type server struct {
	*rack
	name  string
	user  string // logs in and runs scripts with sudo; empty means root
	host  int    // the last byte of its address
	board int    // of its UUID and MAC address
	more  []string
	power process
}

func mac(board int) string { return fmt.Sprintf("52:54:00:00:19:%d", board) }

// on gives it power. A reboot ends it, so that a test can tell how long a shutdown takes.
func (s *server) on(t *testing.T) {
	t.Helper()
	tap := fmt.Sprint("tap", s.board)
	run(t, machine.InNetns(s.netns, "sh", "-ec", fmt.Sprintf("ip link show %[1]s || ip tuntap add %[1]s mode tap; ip link set %[1]s up master rack", tap))...)
	s.power = s.start(t, s.name+".console", slices.Concat(s.qemu, []string{
		"-accel", "tcg,thread=multi,tb-size=1024", "-smp", "2", "-m", "4096",
		"-nodefaults", "-no-user-config", "-no-reboot", "-display", "none", "-serial", "stdio", "-uuid", fmt.Sprintf("4c4c4544-0042-3510-8052-b4c04f4d31%d", s.board),
		"-netdev", "tap,id=rack,script=no,downscript=no,ifname=" + tap, "-device", "virtio-net-pci,netdev=rack,bootindex=2,mac=" + mac(s.board), "-device", "virtio-rng-pci",
	}, s.more)...)
	t.Cleanup(func() {
		if t.Failed() && s.power.Signal(syscall.Signal(0)) == nil {
			said, _ := s.ask(context.WithoutCancel(t.Context()), "bootstrap status; crictl ps -a; journalctl -o short-monotonic; true")
			write(t, filepath.Join(s.logs, s.name+".journal"), said)
		}
	})
}

// disk is the arguments for the disk that a server boots from. What it has written counts as
// stored; what is in its page cache is lost with the power.
func disk(file, format string) []string {
	return []string{"-drive", "id=disk,if=none,cache=unsafe,format=" + format + ",file=" + file, "-device", "virtio-blk-pci,drive=disk,bootindex=1"}
}

// drive is those for a CD with files.
func drive(t *testing.T, label string, files map[string]string) []string {
	dir := t.TempDir()
	for name, text := range files {
		write(t, filepath.Join(dir, "files", name), text)
	}
	run(t, "xorriso", "-as", "mkisofs", "-quiet", "-output", dir+"/drive.iso", "-volid", label, "-rational-rock", "-joliet", dir+"/files")
	return []string{"-drive", "if=virtio,format=raw,readonly=on,file=" + dir + "/drive.iso"}
}

// ask runs a script on it.
func (s *server) ask(ctx context.Context, script string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Minute)
	defer cancel()
	if s.user != "" {
		script = "sudo sh -c " + quote(script)
	}
	return machine.Output(ctx, machine.InNetns(s.netns, "ssh", "-F", "none", "-i", s.key, "-o", "BatchMode=yes", "-o", "StrictHostKeyChecking=no", "-o", "UserKnownHostsFile=/dev/null",
		"-o", "LogLevel=ERROR", "-o", "ConnectTimeout=30", "-o", "ServerAliveInterval=10", fmt.Sprint(cmp.Or(s.user, "root"), "@10.99.19.", s.host), script)...)
}

// quote returns text as one shell word.
func quote(text string) string { return "'" + strings.ReplaceAll(text, "'", `'\''`) + "'" }

func (s *server) sh(t *testing.T, script string) string {
	t.Helper()
	out, err := s.ask(t.Context(), script)
	must(t, err)
	return strings.TrimSpace(out)
}

// until tries something every few seconds: each look takes from the emulated processors.
func until(t *testing.T, what string, try func() error) {
	t.Helper()
	began, look := time.Now(), time.NewTicker(5*time.Second)
	defer look.Stop()
	for err := try(); err != nil; err = try() {
		if time.Since(began) > 20*time.Minute {
			t.Fatalf("not after 20 minutes: %s: %v", what, err)
		}
		<-look.C
	}
	t.Logf("%s %s after %.0f s", time.Now().Format(time.TimeOnly), what, time.Since(began).Seconds())
}

// says waits until the output of a script has a text.
func (s *server) says(t *testing.T, what, script, text string) {
	t.Helper()
	until(t, what, func() error {
		out, err := s.ask(t.Context(), script+" 2>&1; true")
		if err == nil && !strings.Contains(out, text) {
			err = fmt.Errorf("no %q in\n%s", text, out)
		}
		return err
	})
}

func run(t *testing.T, argv ...string) string {
	t.Helper()
	out, err := machine.Output(t.Context(), argv...)
	must(t, err)
	return out
}

func write(t *testing.T, path, text string) {
	t.Helper()
	must(t, machine.WriteFile(path, []byte(text), 0o600))
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
