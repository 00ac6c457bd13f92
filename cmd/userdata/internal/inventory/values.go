package inventory

import (
	"encoding/hex"
	"fmt"
	"net"
	"net/netip"
	"regexp"
	"strconv"
	"strings"
	"unicode"

	"github.com/mustermetal/muster/pkg/input"
)

// normalise keeps the letters and digits of a text, in lower case.
func normalise(text string) string {
	return strings.Map(func(r rune) rune {
		if unicode.IsLetter(r) || unicode.IsDigit(r) {
			return unicode.ToLower(r)
		}
		return -1
	}, text)
}

// quote makes a cell safe to print, and shortens it.
func quote(text string) string { return fmt.Sprintf("%.64q", text) }

// splitList splits a cell that has several values.
func splitList(cell string) []string {
	cell = strings.NewReplacer(" / ", "/", " /", "/").Replace(cell)
	return strings.FieldsFunc(cell, func(r rune) bool { return unicode.IsSpace(r) || r == ',' || r == ';' })
}

// joinNetmasks attaches each netmask in a list to the address before it.
func joinNetmasks(values []string) (addresses []string) {
	for _, value := range values {
		switch word, last := strings.ToLower(value), len(addresses)-1; {
		case word == "netmask" || word == "mask":
		case last >= 0 && (strings.HasPrefix(word, "255.") || strings.HasPrefix(word, "ffff:")):
			addresses[last] += "/" + value
		default:
			addresses = append(addresses, value)
		}
	}
	return addresses
}

var reserved = netip.MustParsePrefix("240.0.0.0/4") // it has all the usual netmasks

// isHost reports whether a server can have the address, unlike a network or broadcast address.
func isHost(p netip.Prefix) bool {
	a := p.Addr()
	return a.IsGlobalUnicast() && !reserved.Contains(a) && (a.Is6() || p.Bits() >= 31 || p != p.Masked() && p.Contains(a.Next()))
}

// parseAddress reads a server's address, with or without a prefix length or netmask.
func parseAddress(text string) (netip.Prefix, error) {
	host, mask, hasMask := strings.Cut(text, "/")
	a, err := netip.ParseAddr(host)
	if err != nil || a.Zone() != "" || a.Is4In6() {
		return netip.Prefix{}, fmt.Errorf("%s is not a valid IP address; use a form such as 10.20.0.11 or 10.20.0.11/24, without leading zeros", quote(text))
	}
	prefix, ok := netip.PrefixFrom(a, a.BitLen()), true
	if hasMask {
		prefix, ok = withNetmask(a, mask)
	}
	if !ok {
		return prefix, fmt.Errorf("%s has an invalid prefix length; use a form such as 10.20.0.11/24", quote(text))
	}
	if !isHost(prefix) {
		return prefix, fmt.Errorf("%s cannot be a server's address; enter the address of its network interface", quote(text))
	}
	return prefix, nil
}

// withNetmask accepts 24, /24 and 255.255.255.0.
func withNetmask(a netip.Addr, mask string) (netip.Prefix, bool) {
	prefix, err := input.Prefix(a.String() + "/" + strings.TrimPrefix(mask, "/"))
	return prefix, err == nil && prefix.Bits() > 0
}

var macSeparators = regexp.MustCompile(`[-:. ]`)

// parseMAC returns the canonical form of a MAC address. Of several it returns the first, because
// any interface identifies the server.
func parseMAC(cell string) (string, error) {
	if cell == "" {
		return "", nil
	}
	for _, text := range append([]string{cell}, splitList(cell)...) {
		groups := macSeparators.Split(strings.TrimPrefix(text, "0x"), -1)
		for i, group := range groups {
			if len(groups) == 6 && len(group) == 1 { // arp on BSD and macOS omits leading zeros
				groups[i] = "0" + group
			}
		}
		mac, err := hex.DecodeString(strings.Join(groups, ""))
		if err != nil || len(mac) != 6 {
			continue
		}
		if mac[0]&1 != 0 || [6]byte(mac) == [6]byte{} {
			return "", fmt.Errorf("%s is not the MAC address of a network interface; correct it, or leave the cell empty", quote(cell))
		}
		return net.HardwareAddr(mac).String(), nil
	}
	if _, err := strconv.ParseFloat(strings.Replace(cell, ",", ".", 1), 64); err == nil {
		return "", fmt.Errorf("%s is a MAC address that was converted to a number; enter it again with colons, such as 52:54:00:12:34:56", quote(cell))
	}
	return "", fmt.Errorf("%s is not a valid MAC address; use a form such as 52:54:00:12:34:56", quote(cell))
}

// parseRole reads one role or a list, such as "control-plane,worker".
func parseRole(cell string) (controlPlane, worker bool, err error) {
	var etcd, unknown bool
	for _, role := range strings.FieldsFunc(cell, func(r rune) bool { return strings.ContainsRune(",;+/&\n", r) }) {
		switch normalise(role) {
		case "controlplane", "controlplanes", "control", "controller", "cp", "master", "server":
			controlPlane = true
		case "worker", "workers", "workernode", "node", "agent", "compute":
			worker = true
		case "none": // kubectl prints <none>
		case "etcd":
			etcd = true
		default:
			unknown = true
		}
	}
	if unknown || etcd && !controlPlane { // only control planes run etcd
		return false, false, fmt.Errorf("unknown role %s; use control-plane or worker", quote(cell))
	}
	return controlPlane, worker, nil
}
