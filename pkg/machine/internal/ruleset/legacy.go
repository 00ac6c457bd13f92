package ruleset

import (
	"encoding/binary"
	"errors"
	"os"
	"strings"
	"unsafe"

	"golang.org/x/sys/unix"
)

// entryLayout describes struct ipt_entry or ip6t_entry.
type entryLayout struct {
	family                  uint8
	domain, level           int
	names                   string // the file that lists the loaded tables
	address                 int    // the size of an address
	flags, offsets, packets int    // where these fields are
	size                    int
	gotoFlag                byte
}

var (
	ipv4Entry = entryLayout{unix.NFPROTO_IPV4, unix.AF_INET, unix.SOL_IP, "/proc/thread-self/net/ip_tables_names", 4, 82, 88, 96, 112, 2}
	ipv6Entry = entryLayout{unix.NFPROTO_IPV6, unix.AF_INET6, unix.SOL_IPV6, "/proc/thread-self/net/ip6_tables_names", 16, 131, 140, 152, 168, 4}

	legacyPriorities = map[string]int32{"raw": -300, "mangle": -150, "nat": dnatPriority, "security": 50}
	legacyChains     = []string{"PREROUTING", "INPUT", "FORWARD", "OUTPUT", "POSTROUTING"}
)

// readLegacy reads only the tables that are loaded, because a request for another would load it.
func (r *Ruleset) readLegacy() {
	for _, layout := range []entryLayout{ipv4Entry, ipv6Entry} {
		names, _ := os.ReadFile(layout.names) // absent without the module
		for name := range strings.FieldsSeq(string(names)) {
			table := Table{layout.family, name, true}
			if info, entries, err := layout.fetch(name); err != nil {
				r.Unread = append(r.Unread, table)
			} else {
				r.parseLegacy(table, layout, info, entries)
			}
		}
	}
}

// fetch returns struct ipt_getinfo and the table's entries. iptables uses a raw socket for this, but
// any IP socket works, and needs no CAP_NET_RAW.
func (l entryLayout) fetch(table string) (info, entries fields, err error) {
	fd, err := unix.Socket(l.domain, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return nil, nil, err
	}
	defer unix.Close(fd)
	get := func(option uintptr, b []byte) error {
		copy(b[:31], table)
		size := uint32(len(b))
		if _, _, errno := unix.Syscall6(unix.SYS_GETSOCKOPT, uintptr(fd), uintptr(l.level), option, uintptr(unsafe.Pointer(&b[0])), uintptr(unsafe.Pointer(&size)), 0); errno != 0 {
			return errno
		}
		return nil
	}
	const getInfo, getEntries, header = 64, 65, 40
	info = make(fields, 84)
	if err := get(getInfo, info); err != nil {
		return nil, nil, err
	}
	size := info.u32(80)
	if size > maxBytes/4 {
		return nil, nil, errors.New("too many rules")
	}
	entries = make(fields, header+size)
	binary.NativeEndian.PutUint32(entries[32:], size)
	return info, entries[header:], get(getEntries, entries)
}

func (r *Ruleset) parseLegacy(table Table, l entryLayout, info, entries fields) {
	starts, policies := map[int]string{}, map[int]Hook{} // by offset
	for hook, name := range legacyChains {
		if info.u32(32)&(1<<hook) != 0 {
			starts[int(info.u32(36+4*hook))], policies[int(info.u32(56+4*hook))] = name, Hook(hook)
		}
	}
	each := func(f func(at int, entry fields, target expression)) {
		for at := 0; at+l.size <= len(entries); {
			target, size := int(entries.u16(at+l.offsets)), int(entries.u16(at+l.offsets+2))
			if target < l.size || target+32 > size || at+size > len(entries) {
				return
			}
			f(at, entries[at:at+size], extension("target", entries[at+target:at+size]))
			at += size
		}
	}
	each(func(at int, entry fields, target expression) {
		if target.extension == "ERROR" { // the header of a user-defined chain
			starts[at+len(entry)] = cString(target.info)
		}
	})
	id := chainID{table: table}
	each(func(at int, entry fields, target expression) {
		if name, ok := starts[at]; ok {
			id.name = name
		}
		code := int32(fields(target.info).u32(0))
		if hook, ok := policies[at]; ok {
			r.bases = append(r.bases, baseChain{chainID: id, hook: hook, priority: legacyPriorities[table.Name], nat: table.Name == "nat", drops: code == -drop-1})
			return
		}
		c := r.chains[id]
		next := rule{position: len(c.rules) + 1, neverHit: binary.NativeEndian.Uint64(entry[l.packets:]) == 0}
		next.add(expression{name: "entry", info: entry})
		for matches := entry[l.size:entry.u16(l.offsets)]; matches.u16(0) >= 32 && int(matches.u16(0)) <= len(matches); matches = matches[matches.u16(0):] {
			next.add(extension("match", matches[:matches.u16(0)]))
		}
		switch to, jumps := starts[int(code)]; {
		case target.extension != "":
			next.add(target)
		case code == -drop-1, code == -accept-1:
			next.add(verdictExpression(-code-1, ""))
		case code < 0:
			next.add(verdictExpression(unix.NFT_RETURN, ""))
		case jumps && entry[l.flags]&l.gotoFlag != 0:
			next.add(verdictExpression(unix.NFT_GOTO, to))
		case jumps:
			next.add(verdictExpression(unix.NFT_JUMP, to))
		}
		c.rules = append(c.rules, next)
		r.chains[id] = c
	})
}

// extension parses struct xt_entry_match or xt_entry_target.
func extension(kind string, b []byte) expression {
	return expression{name: kind, extension: cString(b[2:31]), revision: uint64(b[31]), info: b[32:]}
}

func verdictExpression(code int32, chain string) expression {
	verdict := append(attribute(unix.NFTA_VERDICT_CODE, binary.BigEndian.AppendUint32(nil, uint32(code))), textAttribute(unix.NFTA_VERDICT_CHAIN, chain)...)
	return expression{name: "immediate", data: nested(unix.NFTA_IMMEDIATE_DATA, nested(unix.NFTA_DATA_VERDICT, verdict))}
}

// entry evaluates the addresses, interfaces and protocol of a legacy rule.
func (e *evaluation) entry(f fields) truth {
	l := ipv4Entry
	if e.packet.family() == unix.NFPROTO_IPV6 {
		l = ipv6Entry
	}
	n, inverted := l.address, f[l.flags+1]
	masked := func(value []byte, at, mask int, invert byte) truth {
		same := true
		for i, v := range value {
			same = same && (v^f[at+i])&f[mask+i] == 0
		}
		return is(same).invertedIf(inverted&invert != 0)
	}
	protocol := f.u16(4*n + 64)
	return min(
		masked(e.packet.From.Addr().AsSlice(), 0, 2*n, 0x08), masked(e.packet.To.Addr().AsSlice(), n, 3*n, 0x10),
		masked(interfaceName(e.hop.In), 4*n, 4*n+32, 0x01), masked(interfaceName(e.hop.Out), 4*n+16, 4*n+48, 0x02),
		is(protocol == 0 || protocol == uint16(e.packet.Protocol)).invertedIf(inverted&0x40 != 0),
		is(n == 16 || f[l.flags]&1 == 0).invertedIf(inverted&0x20 != 0), // --fragment
	)
}
