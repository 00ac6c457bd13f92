package inventory

import (
	"encoding/binary"
	"fmt"
	"strings"
	"testing"
	"unicode/utf16"

	"github.com/google/go-cmp/cmp"

	"github.com/mustermetal/muster/pkg/input"
)

func describe(list Inventory) string {
	var out strings.Builder
	for _, s := range list.Servers {
		fmt.Fprint(&out, s.Name)
		for _, a := range s.Addresses {
			fmt.Fprint(&out, " ", a.Address)
			if a.Gateway.IsValid() {
				fmt.Fprint(&out, " via ", a.Gateway)
			}
			if a.Public {
				fmt.Fprint(&out, " public")
			}
		}
		fmt.Fprintf(&out, " [%s] %t %t\n", s.MAC, s.ControlPlane, s.Worker)
	}
	return out.String()
}

func inUTF16(text string, order binary.AppendByteOrder) string {
	var out []byte
	for _, unit := range utf16.Encode([]rune("\ufeff" + text)) {
		out = order.AppendUint16(out, unit)
	}
	return string(out)
}

func TestExportFormats(t *testing.T) {
	const plain = "name,address,mac,role\ncp1,10.20.0.11/24,52:54:00:0a:bc:01,control-plane\nw1,10.20.0.21,,worker\n"
	const want = "cp1 10.20.0.11/24 [52:54:00:0a:bc:01] true false\nw1 10.20.0.21/32 [] false true\n"
	with := func(pairs ...string) string { return strings.NewReplacer(pairs...).Replace(plain) }
	for name, text := range map[string]string{
		"plain":                  plain,
		"BOM and CRLF":           "\ufeff" + with("\n", "\r\n"),
		"CR":                     with("\n", "\r"),
		"UTF-16LE with tabs":     inUTF16(with(",", "\t", "\n", "\r\n"), binary.LittleEndian),
		"UTF-16BE":               inUTF16(plain, binary.BigEndian),
		"semicolons":             "sep=;\n" + with(",", ";"),
		"quoted":                 `"` + strings.TrimSuffix(with(",", `", "`, "\n", "\"\n\""), `"`),
		"padded":                 with(",", "\u00a0, "),
		"upper case":             strings.ToUpper(plain),
		"title and blank rows":   "Servers, rack 4\n\n" + with("\n", "\n,,,\n\n"),
		"comments":               "# " + with("\nw1", "\n#old,10.20.0.9,,\nw1"),
		"repeated header":        with("\nw1", "\nname,address,mac,role\nw1"),
		"trailing separators":    with("\n", ",\n"),
		"placeholder":            with(",,", ",N/A,"),
		"dotted netmask":         with("/24", "/255.255.255.0"),
		"MAC with hyphens":       with(":", "-"),
		"MAC without separators": with(":", ""),
		"MAC with spaces":        with(":", " "),
		"Cisco MAC":              with("52:54:00:0a:bc:01", "5254.000a.bc01"),
		"MAC without zeros":      with("52:54:00:0a:bc:01", "52:54:0:a:bc:1"),
		"two MACs":               with("bc:01", "bc:01 52:54:00:0a:bc:02"),
		"netmask after a space":  with("/24", " 255.255.255.0"),
		"k3s roles":              with("control-plane", "server", "worker", "agent"),
		"Markdown":               "| " + strings.TrimSuffix(with("role\n", "role |\n|---|:-:|---|---|\n| ", ",", " | ", "\n", " |\n| "), "| "),
		"single spaces":          with(",,", " - ", ",", " "),
		"aligned": "NAME   ROLES                       OS-IMAGE           MAC                 INTERNAL-IP     EXTERNAL-IP\n" +
			"cp1    control-plane,etcd,master   Ubuntu 24.04 LTS   52:54:00:0a:bc:01   10.20.0.11/24   <none>\n" +
			"w1     worker                      Debian 13                              10.20.0.21      <none>\n",
		"role synonyms":           with("control-plane", "Master", "worker", "node"),
		"other columns and order": "Notes;Node Role;IP Address (BMC);MAC (eth0);IP Address;Name;Host name;Mask\n\"a;\nb \xe9\";Control Plane;10.9.0.1;5254000ABC01;10.20.0.11;Big one;cp1;24\n;worker;;;10.20.0.21;;w1\n",
	} {
		list, err := Read("servers.csv", strings.NewReader(text))
		if diff := cmp.Diff(want, describe(list)); err != nil || diff != "" {
			t.Errorf("%s: %v (-want +got):\n%s", name, err, diff)
		}
	}
}

func TestAddresses(t *testing.T) {
	for _, tt := range []struct{ text, want, warning string }{
		{"name,ip,gateway\na,147.75.1.2/31 10.0.0.2/24,10.0.0.1 147.75.1.3", "10.0.0.2/24 via 10.0.0.1 147.75.1.2/31 via 147.75.1.3 public", ""},
		{"name,public ip,private ip\na,10.9.0.2,130.1.2.3/24", "130.1.2.3/24 10.9.0.2/32 public", ""},
		{"name,ip,gw\na,10.0.0.2/32 65.108.1.2/32,172.31.1.1", "10.0.0.2/32 65.108.1.2/32 via 172.31.1.1 public", ""},
		{"name,ip,gw\na,10.0.0.2/32 65.108.1.2/32,172.31.1.1 10.0.0.1", "10.0.0.2/32 via 10.0.0.1 65.108.1.2/32 via 172.31.1.1 public", ""},
		{"name,ip,gw\na,10.0.0.2/32 65.108.1.2,172.31.1.1", "10.0.0.2/32 65.108.1.2/32 public", "ignoring the gateways"},
		{"name,ip,gw\na,fd00::2/64 2a01:4f8::2/64,fe80::1", "fd00::2/64 2a01:4f8::2/64 via fe80::1 public", ""},
		{"name,ip,role\na,10.0.0.2 netmask 255.255.0.0,<none>", "10.0.0.2/16", ""},
		{"name,ip,gw\na,fd00::2/64,fe80::1", "fd00::2/64 via fe80::1", ""},
		{"name,ip,gw\na,10.0.0.2,10.0.0.1", "10.0.0.2/32", "ignoring the gateways"},
		{"name,ip,Rolle\na,100.64.0.2,cp", "100.64.0.2/32", `ignoring these columns: C ("Rolle")`},
	} {
		list, err := Read("servers.csv", strings.NewReader(tt.text))
		warnings := strings.Join(list.Warnings, "\n")
		if got := describe(list); err != nil || got != "a "+tt.want+" [] false false\n" || !strings.Contains(warnings, tt.warning) || tt.warning == "" && warnings != "" {
			t.Errorf("%q: %s, warnings %q, error %v", tt.text, got, warnings, err)
		}
	}
}

func TestErrors(t *testing.T) {
	const header = "Name,IP,MAC,Role,Gateway,Mask\n"
	for _, tt := range []struct{ text, want string }{
		{"", "servers.csv has no header row"},
		{"cp1,10.0.0.1\n", "has no header row"},
		{header, "lists no servers"},
		{"PK\x03\x04", "export the spreadsheet as CSV"},
		{strings.Repeat("x", input.MaxDocument+1), "exceeds the size limit of 1 MiB"},
		{header + strings.Repeat("a,b\n", 1001), "lists 1001 servers"},
		{header + strings.Repeat(",b\n", 10), "servers.csv: 10 more errors"},
		{"name,ip,IP\n", `row 1: columns B ("ip") and C ("IP") have the same meaning`},
		{header + "a,10.0.0.1,,\"cp\nb,10.0.0.2\n", "servers.csv: row 2, column D: misplaced or unclosed quote"},
		{"name,ip,notes\na,10.0.0.1,\"x\ny\"\n\nb,10.0.0.300\n", `servers.csv: row 4, column B ("ip"): "10.0.0.300" is not a valid IP address`},
		{"name,ip\na,10.0.0.1,cp\n", "row 2 has more cells than the header"},
		{header + "a_\x1b,10.0.0.1", `column A ("Name"): the name "a_\x1b" is not a valid node name`},
		{header + "a", "the address is missing"},
		{header + "a,10.0.0.1\nA,10.0.0.2", "row 3, column A (\"Name\"): a is already used in row 2"},
		{header + "a,10.0.0.1\nb,10.0.0.1/24", "10.0.0.1 is already used in row 2"},
		{header + "a,10.0.0.1,525400000001\nb,10.0.0.2,52-54-00-00-00-01", "52:54:00:00:00:01 is already used in row 2"},
		{header + "a,10.0.0.0/24", "cannot be a server's address"},
		{header + "a,10.0.0.255/24", `row 2, column B ("IP"): "10.0.0.255/24" cannot be a server's address`},
		{header + "a,10.0.0.255,,,,24", `row 2, column F ("Mask"): 10.0.0.255/24 cannot be a server's address`},
		{header + "a,255.255.255.0 10.0.0.2", "cannot be a server's address"},
		{header + "a,10.0.0.2 255.0.255.0", "invalid prefix length"},
		{header + "a,10.0.0.1,,etcd", `unknown role "etcd"`},
		{header + "a,127.0.0.1", "cannot be a server's address"},
		{header + "a,10.0.0.1/33", "invalid prefix length"},
		{header + "a,147.75.1.2\nb,10.0.0.2", "147.75.1.2 is a public address, but row 3 has a private one"},
		{header + "a,10.0.0.1,5.25400E+11", "converted to a number"},
		{header + "a,10.0.0.1,52:54:00:12:34", "not a valid MAC address"},
		{header + "a,10.0.0.1,ff:ff:ff:ff:ff:ff", "not the MAC address of a network interface"},
		{header + "a,10.0.0.1,,storage", `column D ("Role"): unknown role "storage"`},
		{header + "a,10.0.0.2/24,,,10.0.1.1", "10.0.1.1 is not in the subnet of 10.0.0.2/24"},
		{header + "a,10.0.0.2/24,,,10.0.0.2", "the server's own address"},
		{header + "a,10.0.0.2,,,,255.0.255.0", "not a valid netmask"},
		{header + "a,10.0.0.2/24,,,,16", "differs from the prefix length"},
	} {
		if _, err := Read("servers.csv", strings.NewReader(tt.text)); err == nil || !strings.Contains(err.Error(), tt.want) {
			t.Errorf("%.80q: %v, want %q", tt.text, err, tt.want)
		}
	}
}

func FuzzRead(f *testing.F) {
	f.Add("name;ip;mac;role;gw;mask\n\"a\";10.0.0.2;0:1:2:3:4:5;cp;10.0.0.1;24\n")
	f.Fuzz(func(t *testing.T, text string) {
		list, err := Read("servers.csv", strings.NewReader(text))
		for _, s := range list.Servers {
			if err == nil && (s.Name == "" || len(s.Addresses) == 0 || s.HasPrivate() != list.Servers[0].HasPrivate()) {
				t.Errorf("accepted %+v", s)
			}
		}
	})
}
