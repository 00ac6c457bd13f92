// Package lan builds a dual-stack layer-2 network from network namespaces: a Linux bridge, servers and
// a client on it, and a second client behind a router. It also measures what the clients see. It
// requires root, and changes nothing outside its own namespaces.
package lan

import (
	"bytes"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"runtime"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"
)

// Interface is the name of each host's interface on the bridge.
const Interface = "eth0"

// Addr4 returns the nth IPv4 address of the bridge's /24. Hosts use those below 50.
func Addr4(n int) netip.Addr { return netip.AddrFrom4([4]byte{192, 0, 2, byte(n)}) }

// Addr6 returns the nth IPv6 address of the bridge's /64.
func Addr6(n int) netip.Addr { return netip.MustParseAddr(fmt.Sprintf("2001:db8:1::%d", n)) }

// LAN is a network. Its methods are not safe for concurrent use.
type LAN struct {
	Switch *Host // has the bridge br0, with one port for each host, named after the host
	Router *Host
	Client *Host // on the bridge
	Remote *Host // behind the router

	observer *Host // sends the probes of WatchMACs, which therefore change no client's cache
	hosts    []*Host
	attached int
}

// Host is a network namespace.
type Host struct {
	Name       string
	MAC        string
	IPv4, IPv6 netip.Addr

	lan *LAN
	ns  *os.File
}

// New returns a network without servers.
func New() (l *LAN, err error) {
	n := &LAN{}
	defer func() {
		if err != nil {
			n.Close()
		}
	}()
	if n.Switch, err = n.namespace("switch"); err != nil {
		return nil, err
	}
	if err := n.Switch.IP("link add br0 up type bridge", "link add br1 up type bridge"); err != nil {
		return nil, err
	}
	if n.Router, err = n.AddHost("router"); err != nil {
		return nil, err
	}
	if n.Client, err = n.AddHost("client"); err != nil {
		return nil, err
	}
	if n.observer, err = n.AddHost("observer"); err != nil {
		return nil, err
	}
	if n.Remote, err = n.namespace("remote"); err != nil {
		return nil, err
	}
	return n, errors.Join(
		n.Router.Sysctl("net/ipv4/ip_forward=1", "net/ipv6/conf/all/forwarding=1"),
		n.Router.IP("link add wan up type veth peer name eth0 netns "+n.Remote.path(), "addr add 198.51.100.1/24 dev wan", "addr add 2001:db8:2::1/64 dev wan"),
		n.Remote.IP("link set eth0 up", "addr add 198.51.100.2/24 dev eth0", "addr add 2001:db8:2::2/64 dev eth0",
			"route add default via 198.51.100.1", "route add default via 2001:db8:2::1"),
	)
}

// Here returns the host on which the calling process runs, for a process that Start has started.
func Here() (*Host, error) {
	ns, err := os.Open("/proc/self/ns/net")
	return &Host{Name: "here", ns: ns}, err
}

// Close deletes the namespaces. The caller stops the processes that it has started in them.
func (l *LAN) Close() {
	for _, h := range l.hosts {
		h.ns.Close()
	}
}

// AddHost connects a new host to the bridge. The name must be a valid interface name.
func (l *LAN) AddHost(name string) (*Host, error) {
	h, err := l.namespace(name)
	if err != nil {
		return nil, err
	}
	l.attached++
	h.MAC, h.IPv4, h.IPv6 = fmt.Sprintf("02:00:00:00:00:%02x", l.attached), Addr4(l.attached), Addr6(l.attached)
	return h, h.Attach()
}

// Attach creates and configures the host's interface. AddHost calls it.
func (h *Host) Attach() error {
	err := h.lan.Switch.IP(fmt.Sprintf("link add name %s up master br0 type veth peer name eth0 address %s netns %s", h.Name, h.MAC, h.path()))
	if err != nil {
		return err
	}
	lines := []string{"link set eth0 up", fmt.Sprintf("addr add %s/24 dev eth0", h.IPv4), fmt.Sprintf("addr add %s/64 dev eth0", h.IPv6)}
	if h.IPv4 != Addr4(1) {
		lines = append(lines, "route add default via "+Addr4(1).String(), "route add default via "+Addr6(1).String())
	}
	return h.IP(lines...)
}

// Unplug takes the host's port down. To the other hosts, this looks like a power loss.
func (h *Host) Unplug() error { return h.lan.Switch.IP("link set dev " + h.Name + " down") }

// Plug reverses Unplug.
func (h *Host) Plug() error { return h.lan.Switch.IP("link set dev " + h.Name + " up") }

// Split moves hosts to a second bridge, without a change of their carrier.
func (l *LAN) Split(hosts ...*Host) error { return l.move("br1", hosts) }

// Heal reverses Split.
func (l *LAN) Heal(hosts ...*Host) error { return l.move("br0", hosts) }

func (l *LAN) move(bridge string, hosts []*Host) error {
	var lines []string
	for _, h := range hosts {
		lines = append(lines, fmt.Sprintf("link set dev %s master %s", h.Name, bridge))
	}
	return l.Switch.IP(lines...)
}

func (l *LAN) namespace(name string) (*Host, error) {
	h := &Host{Name: name, lan: l}
	err := onThread(func() error { return unix.Unshare(unix.CLONE_NEWNET) }, func() (err error) {
		h.ns, err = os.Open("/proc/thread-self/ns/net")
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("creating the network namespace of %s: %w", name, err)
	}
	l.hosts = append(l.hosts, h)
	return h, errors.Join(h.Sysctl("net/ipv6/conf/default/accept_dad=0", "net/ipv6/conf/all/accept_dad=0"), h.IP("link set lo up"))
}

func (h *Host) path() string { return fmt.Sprintf("/proc/%d/fd/%d", os.Getpid(), h.ns.Fd()) }

// Do runs f in the host's namespace. Sockets and processes that f creates stay there. Goroutines that
// f starts do not run there.
func (h *Host) Do(f func() error) error {
	return onThread(func() error { return unix.Setns(int(h.ns.Fd()), unix.CLONE_NEWNET) }, f)
}

// onThread restores the thread's namespace afterwards, because ending the thread would kill the
// processes that it has started.
func onThread(enter, f func() error) error {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	home, err := os.Open("/proc/thread-self/ns/net")
	if err != nil {
		return err
	}
	defer home.Close()
	if err := enter(); err != nil {
		return err
	}
	defer func() {
		if err := unix.Setns(int(home.Fd()), unix.CLONE_NEWNET); err != nil {
			panic(fmt.Sprintf("returning to the original network namespace: %v", err))
		}
	}()
	return f()
}

// Start starts cmd on the host. The process is killed if this program exits.
func (h *Host) Start(cmd *exec.Cmd) error {
	if cmd.SysProcAttr == nil {
		cmd.SysProcAttr = &syscall.SysProcAttr{}
	}
	cmd.SysProcAttr.Pdeathsig = syscall.SIGKILL
	return h.Do(cmd.Start)
}

// Run runs a program on the host with the given standard input, and returns its output.
func (h *Host) Run(stdin string, argv ...string) (string, error) {
	var out bytes.Buffer
	cmd := exec.Command(argv[0], argv[1:]...)
	cmd.Stdin, cmd.Stdout, cmd.Stderr = strings.NewReader(stdin), &out, &out
	err := h.Start(cmd)
	if err == nil {
		err = cmd.Wait()
	}
	if err != nil {
		return "", fmt.Errorf("%s on %s with input %q: %w: %s", argv, h.Name, stdin, err, &out)
	}
	return out.String(), nil
}

// IP runs ip(8) commands, such as "link set eth0 up".
func (h *Host) IP(lines ...string) error {
	_, err := h.Run(strings.Join(lines, "\n")+"\n", "ip", "-batch", "-")
	return err
}

// Nft loads an nftables script.
func (h *Host) Nft(script string) error {
	_, err := h.Run(script+"\n", "nft", "-f", "-")
	return err
}

// Sysctl applies settings of the form net/ipv4/ip_forward=1 to the host's namespace.
func (h *Host) Sysctl(settings ...string) error {
	return h.Do(func() (err error) {
		for _, s := range settings {
			key, value, _ := strings.Cut(strings.TrimPrefix(s, "net/"), "=")
			err = errors.Join(err, os.WriteFile("/proc/sys/net/"+key, []byte(value), 0))
		}
		return err
	})
}

// Listen opens a TCP listener on the host.
func (h *Host) Listen(address string) (l net.Listener, err error) {
	err = h.Do(func() error {
		l, err = net.Listen("tcp", address)
		return err
	})
	return l, err
}
