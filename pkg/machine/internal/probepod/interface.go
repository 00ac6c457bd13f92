package probepod

import (
	"encoding/binary"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"syscall"

	"golang.org/x/sys/unix"
)

// podInterface is the name that containerd asks every CNI plugin to use.
const podInterface = "eth0"

var errTornDown = errors.New("the probe pod's network was torn down")

// readInterface returns the pod's first address of each family, IPv4 first, and the size of the
// largest packet that an application would send. fd is a netlink socket in the pod.
func readInterface(fd int, buffer []byte) (addresses []netip.Addr, mtu int, err error) {
	native := binary.NativeEndian
	var index uint32
	err = dump(fd, buffer, unix.RTM_GETLINK, unix.SizeofIfInfomsg, func(header, rest []byte) {
		if size := attribute(rest, unix.IFLA_MTU); string(attribute(rest, unix.IFLA_IFNAME)) == podInterface+"\x00" && len(size) == 4 {
			index, mtu = native.Uint32(header[4:]), int(native.Uint32(size))
		}
	})
	err = errors.Join(err, dump(fd, buffer, unix.RTM_GETADDR, unix.SizeofIfAddrmsg, func(header, rest []byte) {
		a, ok := netip.AddrFromSlice(attribute(rest, unix.IFA_LOCAL))
		if !ok {
			a, _ = netip.AddrFromSlice(attribute(rest, unix.IFA_ADDRESS))
		}
		// An address from a router advertisement is not permanent, and Kubernetes does not know it.
		if native.Uint32(header[4:]) == index && header[2]&unix.IFA_F_PERMANENT != 0 && a.IsGlobalUnicast() &&
			!slices.ContainsFunc(addresses, func(b netip.Addr) bool { return a.Is4() == b.Is4() }) {
			addresses = append(addresses, a)
		}
	}))
	// Cilium leaves room for its tunnel in the default route's MTU, not in the interface's.
	err = errors.Join(err, dump(fd, buffer, unix.RTM_GETROUTE, unix.SizeofRtMsg, func(header, rest []byte) {
		if size := attribute(attribute(rest, unix.RTA_METRICS), unix.RTAX_MTU); header[1] == 0 && len(size) == 4 && native.Uint32(size) > 0 {
			mtu = min(mtu, int(native.Uint32(size)))
		}
	}))
	if err != nil {
		return nil, 0, fmt.Errorf("reading the probe pod's interface: %w", err)
	}
	if len(addresses) == 0 {
		return nil, 0, errTornDown
	}
	slices.SortFunc(addresses, netip.Addr.Compare)
	return addresses, mtu, nil
}

// dump calls each for all objects of a kind. The netlink libraries open their own sockets, which
// would be in the host's namespace. The kernel writes each part of the response during the previous
// system call, so no read has to wait.
func dump(fd int, buffer []byte, kind uint16, headerSize int, each func(header, attributes []byte)) error {
	request := make([]byte, unix.SizeofNlMsghdr+headerSize)
	binary.NativeEndian.PutUint32(request, uint32(len(request)))
	binary.NativeEndian.PutUint16(request[4:], kind)
	binary.NativeEndian.PutUint16(request[6:], unix.NLM_F_REQUEST|unix.NLM_F_DUMP)
	if _, err := unix.Write(fd, request); err != nil {
		return err
	}
	for {
		n, err := unix.Read(fd, buffer)
		if err != nil {
			return err
		}
		messages, err := syscall.ParseNetlinkMessage(buffer[:n])
		if err != nil {
			return err
		}
		for _, m := range messages {
			switch {
			case m.Header.Type == unix.NLMSG_DONE:
				return nil
			case m.Header.Type == unix.NLMSG_ERROR && len(m.Data) >= 4:
				return unix.Errno(-int32(binary.NativeEndian.Uint32(m.Data)))
			case len(m.Data) >= headerSize:
				each(m.Data[:headerSize], m.Data[headerSize:])
			}
		}
	}
}

// attribute returns the value of a netlink attribute, or nil.
func attribute(data []byte, kind uint16) []byte {
	for len(data) >= unix.SizeofRtAttr {
		size := int(binary.NativeEndian.Uint16(data))
		if size < unix.SizeofRtAttr || size > len(data) {
			break
		}
		if binary.NativeEndian.Uint16(data[2:])&^unix.NLA_F_NESTED == kind {
			return data[unix.SizeofRtAttr:size]
		}
		data = data[min((size+3)&^3, len(data)):]
	}
	return nil
}
