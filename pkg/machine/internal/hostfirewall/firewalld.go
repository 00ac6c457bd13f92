package hostfirewall

import (
	"encoding/xml"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/mustermetal/muster/pkg/internal/hostos"
	"github.com/mustermetal/muster/pkg/layout"
)

// reloadPending exists while firewalld's permanent configuration has changes that it has not loaded.
const reloadPending = layout.Run + "/firewalld-reload"

// policies apply to traffic from every zone. A zone with sources would instead take those sources
// out of their current zone, and with it their access to SSH.
var policies = []struct {
	name, egress string
	forward      bool
}{{"muster-input", "HOST", false}, {"muster-forward", "ANY", true}}

// richRule is a rule in a firewalld zone or policy file.
type richRule struct {
	Family string `xml:"family,attr"`
	From   struct {
		Address string `xml:"address,attr"`
	} `xml:"source"`
	To struct {
		Address string `xml:"address,attr"`
	} `xml:"destination"`
	Port       firewalldPort `xml:"port"`
	SourcePort firewalldPort `xml:"source-port"`
	Service    *struct{}     `xml:"service"`
	ICMP       *struct{}     `xml:"icmp-type"`
	Accept     *struct{}     `xml:"accept"`
}

type firewalldPort struct {
	Port     string `xml:"port,attr"`
	Protocol string `xml:"protocol,attr"`
}

// firewalldFile is a zone, a policy or a service.
type firewalldFile struct {
	Target string          `xml:"target,attr"`
	Ports  []firewalldPort `xml:"port"`
	Rules  []richRule      `xml:"rule"`
}

func readFirewalld(root, path string) (f firewalldFile, err error) {
	err = xml.Unmarshal([]byte(hostos.Read(root, path)), &f)
	return f, err
}

func (r richRule) String() string {
	text := "rule family=" + r.Family
	if r.From.Address != "" {
		text += " source address=" + r.From.Address
	}
	if r.To.Address != "" {
		text += " destination address=" + r.To.Address
	}
	if r.Port.Port != "" {
		text += fmt.Sprintf(" port port=%s protocol=%s", r.Port.Port, r.Port.Protocol)
	}
	if r.SourcePort.Port != "" {
		text += fmt.Sprintf(" source-port port=%s protocol=%s", r.SourcePort.Port, r.SourcePort.Protocol)
	}
	return text + " accept"
}

// toRichRules returns one rich rule for each port range.
func toRichRules(r Rule) (rules []string) {
	rich := richRule{Family: "ipv4"}
	if r.isIPv6() {
		rich.Family = "ipv6"
	}
	if r.From.IsValid() {
		rich.From.Address = r.From.String()
	}
	if r.To.IsValid() {
		rich.To.Address = r.To.String()
	}
	if r.SourcePort != 0 {
		rich.SourcePort = firewalldPort{fmt.Sprint(r.SourcePort), r.Protocol}
	}
	if len(r.Ports) == 0 {
		return []string{rich.String()}
	}
	for _, ports := range formatPorts(r.Ports, "-") {
		rich.Port = firewalldPort{ports, r.Protocol}
		rules = append(rules, rich.String())
	}
	return rules
}

// firewalldChanges replaces each policy that differs. The running firewall changes only with the
// final reload.
func firewalldChanges(root string, rules []Rule, running bool) (commands []Command) {
	permanent := func(args ...string) {
		program := Command{"firewall-cmd", "--permanent"}
		if !running {
			program = Command{"firewall-offline-cmd"}
		}
		commands = append(commands, append(program, args...))
	}
	for _, p := range policies {
		var want, have []string
		for _, r := range rules {
			if r.Forward == p.forward {
				want = append(want, toRichRules(r)...)
			}
		}
		path := "/etc/firewalld/policies/" + p.name + ".xml"
		file, _ := readFirewalld(root, path) // an invalid file is replaced
		for _, r := range file.Rules {
			have = append(have, r.String())
		}
		slices.Sort(want)
		slices.Sort(have)
		if want = slices.Compact(want); len(want) > 0 && slices.Equal(want, have) {
			continue
		}
		if len(hostos.Glob(root, path)) > 0 {
			permanent("--delete-policy=" + p.name)
		}
		if len(want) > 0 {
			args := []string{"--policy=" + p.name}
			for _, r := range want {
				args = append(args, "--add-rich-rule="+r)
			}
			permanent("--new-policy=" + p.name)
			permanent("--policy="+p.name, "--add-ingress-zone=ANY")
			permanent("--policy="+p.name, "--add-egress-zone="+p.egress)
			permanent(args...) // last, so that a policy with the right rules is complete
		}
	}
	if running && (len(commands) > 0 || len(hostos.Glob(root, reloadPending)) > 0) {
		commands = append(commands, Command{"firewall-cmd", "--reload"})
	}
	return commands
}

// zoneSetting finds the zones that firewalld.conf and NetworkManager profiles select.
var zoneSetting = regexp.MustCompile(`(?im)^(?:default)?zone=["']?([\w-]+)`)

func firewalldBlocks(root string, port uint16) bool {
	files := hostos.Glob(root, "/etc/firewalld/zones/*.xml", "/etc/firewalld/policies/*.xml", "/etc/firewalld/services/*.xml")
	for _, path := range hostos.Glob(root, "/etc/firewalld/firewalld.conf", "/etc/NetworkManager/system-connections/*", "/etc/sysconfig/network*/ifcfg-*") {
		for _, m := range zoneSetting.FindAllStringSubmatch(hostos.Read(root, path), -1) {
			files = append(files, hostos.Glob(root, "/usr/lib/firewalld/zones/"+m[1]+".xml")...)
		}
	}
	admits := func(p firewalldPort) bool { return p.Protocol == "tcp" && includesPort(p.Port, port) }
	for _, path := range files {
		f, err := readFirewalld(root, path)
		if err != nil || strings.EqualFold(f.Target, "ACCEPT") || slices.ContainsFunc(f.Ports, admits) {
			return false
		}
		for _, r := range f.Rules {
			if r.Accept != nil && r.Service == nil && r.ICMP == nil && (r.Port.Port == "" || admits(r.Port)) {
				return false
			}
		}
	}
	return len(hostos.Glob(root, "/etc/firewalld/direct.xml")) == 0
}
