package machines

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/mustermetal/muster/test/faults/fabric"
	"github.com/mustermetal/muster/test/rig/machine"
)

// Tests that need only Debian's kernel run themselves again inside one VM, the guest, where network
// namespaces stand in for servers. That takes a fraction of the time of an emulated cluster.

// guestFiles is where the guest mounts the files that the test has prepared.
const guestFiles = "/mnt/"

// guestInit replaces systemd. Its argument is the name of the test.
const guestInit = `export PATH=/usr/sbin:/usr/bin MUSTER_TEST_IN_GUEST=1
mount -o remount,rw /
mount -t cgroup2 none /sys/fs/cgroup
ip link set lo up
/mnt/test -test.v -test.run '^%s$'
echo "guest exit status $?"
sleep infinity
`

var guestExit = regexp.MustCompile(`guest exit status (\d+)`)

func inGuest() bool { return os.Getenv("MUSTER_TEST_IN_GUEST") != "" }

// runInGuest runs the current test in a VM on the stock disk, with the directory files at guestFiles.
func runInGuest(t *testing.T, r *rack, files string) {
	self, err := os.Executable()
	must(t, err)
	run(t, "cp", self, files+"/test")
	write(t, files+"/init", fmt.Sprintf(guestInit, t.Name()))
	image := filepath.Join(t.TempDir(), "files.raw")
	run(t, "mke2fs", "-q", "-t", "ext4", "-d", files, image, "1G")

	s := stockServer(t, r, "quiet", "no_timer_check", "fastboot", "panic=-1", "init=/bin/sh", "--", "-c", `"mount /dev/vdb /mnt && . /mnt/init"`)
	s.more = append(s.more, "-drive", "id=files,if=none,cache=unsafe,format=raw,file="+image, "-device", "virtio-blk-pci,drive=files")
	s.on(t)
	var console string
	until(t, "the test in the guest has ended", func() error {
		console = run(t, "cat", filepath.Join(r.logs, s.name+".console.log"))
		select {
		case <-s.power.ended:
			t.Fatalf("the guest has stopped:\n%s", console)
		default:
		}
		if !guestExit.MatchString(console) {
			return fmt.Errorf("its console shows\n%s", console)
		}
		return nil
	})
	s.power.kill()
	// The prefix keeps go test from taking the guest's results for its own.
	t.Log(strings.ReplaceAll("\n"+console, "\n", "\nguest| "))
	if guestExit.FindStringSubmatch(console)[1] != "0" || !strings.Contains(console, "--- PASS: "+t.Name()+" ") {
		t.Error("the test did not pass in the guest")
	}
}

// namespace is a network namespace in the guest. It lasts until the VM is powered off.
type namespace string

func newNamespace(t *testing.T, name string) namespace {
	run(t, "ip", "netns", "add", name)
	n := namespace(name)
	n.ip(t, "link set lo up")
	return n
}

// ip runs commands of ip(8), one on each line. Starting a process is slow under emulation.
func (n namespace) ip(t *testing.T, format string, args ...any) {
	t.Helper()
	_, err := machine.OutputOf(t.Context(), strings.NewReader(fmt.Sprintf(format, args...)+"\n"), "ip", "-netns", string(n), "-batch", "-")
	must(t, err)
}

func (n namespace) sh(t *testing.T, format string, args ...any) string {
	t.Helper()
	return run(t, machine.InNetns(string(n), "sh", "-ec", fmt.Sprintf(format, args...))...)
}

func (n namespace) do(f func() error) error { return fabric.In(machine.NetnsPath(string(n)), f) }

// start runs a program until the test ends, and logs its output if the test fails.
func (n namespace) start(t *testing.T, argv ...string) process {
	log, err := os.CreateTemp(t.TempDir(), "")
	must(t, err)
	defer log.Close()
	cmd := exec.Command(argv[0], argv[1:]...)
	cmd.Stdout, cmd.Stderr = log, log
	must(t, n.do(cmd.Start))
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		_ = cmd.Wait() // the log says why
	}()
	p := process{cmd.Process, ended}
	t.Cleanup(func() {
		p.kill()
		if out, _ := os.ReadFile(log.Name()); t.Failed() {
			t.Logf("output of %s in %s:\n%s", filepath.Base(argv[0]), n, out)
		}
	})
	return p
}

func (n namespace) listen(t *testing.T, address string) (l net.Listener) {
	must(t, n.do(func() (err error) {
		l, err = net.Listen("tcp", address)
		return err
	}))
	t.Cleanup(func() { l.Close() })
	return l
}

// serve handles each connection in a goroutine, until the listener is closed.
func serve(l net.Listener, handle func(net.Conn)) {
	go func() {
		for conn, err := l.Accept(); err == nil; conn, err = l.Accept() {
			go func() {
				defer conn.Close()
				handle(conn)
			}()
		}
	}()
}

// patience is the time limit for one exchange. It is shorter than the time that the kernel takes to
// correct a wrong entry in its neighbour cache.
const patience = 5 * time.Second

func (n namespace) dial(network, address string) (conn net.Conn, err error) {
	err = n.do(func() error {
		conn, err = net.DialTimeout(network, address, patience)
		return err
	})
	return conn, err
}

// tap is a packet socket on one interface.
type tap struct {
	io.Writer
	sync.Mutex // held while a frame is handled
}

// tap passes each Ethernet frame that an interface sends or receives to handle, until the test ends.
func (n namespace) tap(t *testing.T, name string, handle func(frame []byte)) *tap {
	const all = unix.ETH_P_ALL << 8 // in network byte order
	var file *os.File
	must(t, n.do(func() error {
		link, err := net.InterfaceByName(name)
		if err != nil {
			return err
		}
		fd, err := unix.Socket(unix.AF_PACKET, unix.SOCK_RAW|unix.SOCK_NONBLOCK|unix.SOCK_CLOEXEC, 0)
		if err != nil {
			return err
		}
		file = os.NewFile(uintptr(fd), name)
		return errors.Join(unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_RCVBUFFORCE, 8<<20), unix.Bind(fd, &unix.SockaddrLinklayer{Protocol: all, Ifindex: link.Index}))
	}))
	t.Cleanup(func() { file.Close() })
	p := &tap{Writer: file}
	go func() {
		frame := make([]byte, 1<<16)
		for size, err := file.Read(frame); err == nil; size, err = file.Read(frame) {
			p.Lock()
			handle(frame[:size])
			p.Unlock()
		}
	}()
	return p
}

// eventually is until for the guest, whose clock is slow.
func eventually(t *testing.T, what string, try func() error) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	for err := try(); err != nil; err = try() {
		select {
		case <-ctx.Done():
			t.Fatalf("timed out waiting until %s: %v", what, err)
		case <-time.After(200 * time.Millisecond):
		}
	}
	t.Log(time.Now().Format("15:04:05.0"), what)
}
