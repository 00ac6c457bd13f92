package hostfirewall

import (
	"cmp"
	"encoding/hex"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"github.com/mustermetal/muster/pkg/internal/hostos"
)

// ufwComment marks the rules that muster added.
const ufwComment = "muster"

// ufwRule is a rule in the notation of the "### tuple ###" lines in ufw's user.rules.
type ufwRule struct{ action, protocol, ports, to, sourcePorts, from, direction string }

// readUFW returns all rules, and those that muster added.
func readUFW(root string) (all, own []ufwRule) {
	for line := range strings.Lines(hostos.Read(root, "/etc/ufw/user.rules") + hostos.Read(root, "/etc/ufw/user6.rules")) {
		tuple, ok := strings.CutPrefix(line, "### tuple ###")
		tuple, comment, _ := strings.Cut(strings.TrimSpace(tuple), " comment=")
		f := strings.Fields(tuple)
		if !ok || len(f) < 7 {
			continue
		}
		r := ufwRule{f[0], f[1], f[2], f[3], f[4], f[5], f[len(f)-1]} // application names precede the direction
		if all = append(all, r); comment == hex.EncodeToString([]byte(ufwComment)) {
			own = append(own, r)
		}
	}
	return all, own
}

func toUFW(r Rule) ufwRule {
	address := func(p netip.Prefix) string {
		switch {
		case p.IsSingleIP():
			return p.Addr().String()
		case p.IsValid():
			return p.String()
		case r.isIPv6():
			return "::/0"
		}
		return "0.0.0.0/0"
	}
	u := ufwRule{"allow", cmp.Or(r.Protocol, "any"), cmp.Or(strings.Join(formatPorts(r.Ports, ":"), ","), "any"), address(r.To), "any", address(r.From), "in"}
	if r.SourcePort != 0 {
		u.sourcePorts = strconv.Itoa(int(r.SourcePort))
	}
	if r.Forward {
		u.action = "route:allow"
	}
	return u
}

func (u ufwRule) command(verb ...string) Command {
	c := Command{"ufw"}
	if strings.HasPrefix(u.action, "route:") {
		c = append(c, "route")
	}
	c = append(append(c, verb...), "from", u.from)
	if u.sourcePorts != "any" {
		c = append(c, "port", u.sourcePorts)
	}
	c = append(c, "to", u.to)
	if u.ports != "any" {
		c = append(c, "port", u.ports)
	}
	if u.protocol != "any" {
		c = append(c, "proto", u.protocol)
	}
	return append(c, "comment", ufwComment)
}

// ufwChanges adds rules before it deletes outdated ones, so that no port is closed in between.
func ufwChanges(root string, rules []Rule) (commands []Command) {
	all, own := readUFW(root)
	ipv6 := strings.EqualFold(hostos.Variable(hostos.Read(root, "/etc/default/ufw"), "IPV6"), "yes")
	var wanted []ufwRule
	for _, r := range rules {
		if r.isIPv6() && !ipv6 { // ufw would reject the rule
			continue
		}
		u := toUFW(r)
		if !slices.Contains(all, u) && !slices.Contains(wanted, u) {
			commands = append(commands, u.command("allow"))
		}
		wanted = append(wanted, u)
	}
	for _, u := range own {
		if !slices.Contains(wanted, u) && (ipv6 || !strings.Contains(u.from, ":")) {
			commands = append(commands, u.command("delete", "allow"))
		}
	}
	return commands
}

func ufwBlocks(root string, port uint16) bool {
	if strings.EqualFold(hostos.Variable(hostos.Read(root, "/etc/default/ufw"), "DEFAULT_INPUT_POLICY"), "ACCEPT") {
		return false
	}
	// The stock before.rules has no rule with a source address.
	if raw := hostos.Read(root, "/etc/ufw/before.rules"); strings.Contains(raw, " -s ") || strings.Contains(raw, strconv.Itoa(int(port))) {
		return false
	}
	all, _ := readUFW(root)
	return !slices.ContainsFunc(all, func(u ufwRule) bool {
		return strings.HasPrefix(u.action, "allow") && strings.HasPrefix(u.direction, "in") && u.protocol != "udp" &&
			(u.ports == "any" || includesPort(u.ports, port))
	})
}
