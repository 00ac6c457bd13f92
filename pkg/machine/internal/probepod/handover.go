package probepod

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"github.com/mustermetal/muster/pkg/layout"
)

// Files in layout.ProbeRequest (docs/formats.md).
const (
	netnsLink   = "netns"      // a symbolic link to the pod's network namespace, for the unit's NetworkNamespacePath=
	replySocket = "reply.sock" // the agent's datagram socket
)

// handoverMessage accompanies the descriptors. It changes when their number, order or options do,
// because the unit can run a different binary than the agent during an upgrade.
const handoverMessage = "muster-probe 1"

// request runs the unit in a sandbox's network namespace, and receives its sockets.
func (p *Pod) request(ctx context.Context, box sandbox) (*sockets, error) {
	dir := p.path(layout.ProbeRequest)
	if err := errors.Join(os.RemoveAll(dir), os.Mkdir(dir, 0o700), os.Symlink(box.netns, filepath.Join(dir, netnsLink))); err != nil {
		return nil, err
	}
	defer os.RemoveAll(dir) //nolint:errcheck // the next request removes it too
	fd, err := unix.Socket(unix.AF_UNIX, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return nil, os.NewSyscallError("socket", err)
	}
	defer unix.Close(fd)
	if err := unix.Bind(fd, &unix.SockaddrUnix{Name: filepath.Join(dir, replySocket)}); err != nil {
		return nil, os.NewSyscallError("bind", err)
	}
	if err := p.RunUnit(ctx); err != nil {
		return nil, err
	}
	message, control := make([]byte, 64), make([]byte, unix.CmsgSpace(4*(1+2*perFamily)))
	n, controlLen, flags, _, err := unix.Recvmsg(fd, message, control, unix.MSG_DONTWAIT|unix.MSG_CMSG_CLOEXEC)
	if err != nil {
		return nil, fmt.Errorf("%s passed no sockets: %w", layout.UnitProbe, err)
	}
	var fds []int
	if parts, err := unix.ParseSocketControlMessage(control[:controlLen]); err == nil && len(parts) > 0 {
		fds, _ = unix.ParseUnixRights(&parts[0]) // newSockets rejects an empty list
	}
	if string(message[:n]) != handoverMessage || flags&unix.MSG_CTRUNC != 0 {
		closeAll(fds)
		return nil, fmt.Errorf("%s passed %d sockets as %q, expected a complete set as %q; run systemctl restart muster", layout.UnitProbe, len(fds), message[:n], handoverMessage)
	}
	return newSockets(fds, box.bundle)
}

// PassSockets opens the probe sockets in the calling thread's network namespace, and sends them to
// the agent whose request is in dir. It runs in muster-probe.service.
func PassSockets(dir string) error {
	// systemd before version 242 ignores NetworkNamespacePath=, and the port must never be open on the host.
	want, err := os.Stat(filepath.Join(dir, netnsLink))
	if err != nil {
		return fmt.Errorf("finding the probe pod's network namespace: %w", err)
	}
	if own, err := os.Stat("/proc/thread-self/ns/net"); err != nil || !os.SameFile(own, want) {
		return errors.Join(errors.New("not running in the probe pod's network namespace: only the agent can start this command, with systemd 242 or later"), err)
	}
	fds, err := openSockets()
	defer closeAll(fds)
	if err != nil {
		return err
	}
	fd, err := unix.Socket(unix.AF_UNIX, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return os.NewSyscallError("socket", err)
	}
	defer unix.Close(fd)
	to := &unix.SockaddrUnix{Name: filepath.Join(dir, replySocket)}
	if err := unix.Sendmsg(fd, []byte(handoverMessage), unix.UnixRights(fds...), to, unix.MSG_DONTWAIT); err != nil {
		return fmt.Errorf("passing the sockets to the agent: %w", err)
	}
	return nil
}

func closeAll(fds []int) {
	for _, fd := range fds {
		unix.Close(fd)
	}
}
