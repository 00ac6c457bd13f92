package inventory

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"unicode"

	"github.com/mustermetal/muster/pkg/member"
)

func TestReadList(t *testing.T) {
	const names, roles = "[{n1 } {n2 }]", "[{n1 control-plane} {n2 worker}]"
	for _, c := range []struct {
		text, want string
		warnings   int
	}{
		{"Hostname\nn1\nn2\n", names, 0},
		{"\"Host name\";\r\n\"n1\";\r\nn2;\r\n", names, 0},
		{"Name,Rack\nn1,7\nn2,8\n", names, 0},
		{"Rack 7 servers\n\nHostname\nn1\nHostname\nn2\n", names, 0},
		{"Servers\nHostname\nn1\nn2\n", "[{Servers } {Hostname } {n1 } {n2 }]", 2},
		{"Server\nn1\nn2\n", "[{Server } {n1 } {n2 }]", 1},
		{"Rack 7\nn1\nn2\n", names, 1},
		{"\ufeffHostname;Role\r\nn1;Control-Plane\r\nn2;worker\r\n", roles, 0},
		{"sep=;\nLab, 2nd floor;;\nRole;Notes;Node name\nmaster;\"a; \"\"b\"\"\";n1\nworker;;n2\n", roles, 1},
		{"#\tHost\tIP address\tRole\n1\tn1\t\tcontrol plane\n2\tn2\t10.0.0.2\tworker\n", roles, 0},
		{"HOSTNAME   ROLE\nn1   control-plane # first\n# n3 worker\nn2   worker\n", roles, 0},
		{"Node,Role\nn1,cp\nn2,node\n", roles, 0},
		{"# hostname\nn1 control-plane\n# name,role\nn2\tworker\n", roles, 0},
		{"# hostname role\nn1,control-plane\nn2,worker\n", roles, 0},
		{"sep=;\nn1;control-plane\nn2;worker\n", roles, 0},
		{"name,role\nn1,\"control-plane,worker\"\nn2,n/a\n", names, 0},
		// Servers whose names are also headings.
		{"server,control-plane\nnode,worker\n", "[{server control-plane} {node worker}]", 0},
		{"n1\nnode\nhost\n", "[{n1 } {node } {host }]", 0},
		{"Hostname\nserver\n", "[{server }]", 0},
		{"server\nagent1\n", "[{server } {agent1 }]", 0},
		{"cp1\nname\nw1\n", "[{cp1 } {name } {w1 }]", 1},
		// Comments are not headers.
		{"n1 # host mac changed\nn2 # dell r640\n", names, 0},
		{"n1\nn2 # host with ip 10.0.0.5\n", names, 0},
		{"n1 # rack 1, server\nn2\n", names, 0},
		{"n1 # a, host, mac\nn2 wroker # b, c, d\n", `f:2: "n2 wroker"`, 0},
		// Other tools' tables and roles.
		{"| Name | Role |\n|:--|---|\n| `n1` | server |\n| n2 | agent |\n", roles, 0},
		{"| Name |\n|---|\n| n1 |\n| n2 |\n", names, 0},
		{"NAME   RACK   ROLE\nn1            control-plane,etcd,master\nn2     A 7    worker\n", roles, 0},
		{"Host,Rack\nn1,7\nn2,8\n", names, 1},
		{"n1 <none>\nn2\n", names, 0},
		// Mistakes are not titles.
		{"Alpha wroker\nbeta worker\n", `f:1: "Alpha wroker": expected HOSTNAME`, 0},
		{"alpha control plnae\nbeta worker\n", `f:1: "alpha control plnae"`, 0},
		{"server,wroker\nagent1,worker\n", `f:1: "server wroker"`, 0},
		{"alpha wroker\nn2\n", `f:1: "alpha wroker": expected HOSTNAME`, 0},
		{"CP1 10.0.0.1 x\nn2\n", `f:1: "CP1 10.0.0.1 x": expected HOSTNAME`, 0},
		{"Hostname\n", "f lists no servers", 0},
		{"name;role\nn1;boss\n", `f:2: "n1 boss"`, 0},
		{"name;role\n\"n1;worker\nn2;worker\n", "f: row 2, column A: misplaced or unclosed quote", 0},
	} {
		list, err := ReadList("f", strings.NewReader(c.text))
		got := fmt.Sprint(list.Entries)
		if err != nil {
			got = err.Error()
		}
		if !strings.HasPrefix(got, c.want) || len(list.Warnings) != c.warnings {
			t.Errorf("%q: got %s with warnings %q, expected %s with %d", c.text, got, list.Warnings, c.want, c.warnings)
		}
	}
}

func TestOnLinkGateway(t *testing.T) {
	for row, want := range map[string]string{
		"10.0.0.5/32,,10.0.1.1":                 "10.0.1.1",
		"10.0.0.5,255.255.255.255,10.0.1.1":     "10.0.1.1",
		"fd00::5/128,,fd00:1::1":                "fd00:1::1",
		"fd00::5,ffff:ffff:ffff:ffff::,fd00::1": "fd00::1",
		"10.0.0.5,,10.0.1.1":                    "invalid IP",
	} {
		list, err := Read("f", strings.NewReader("name,address,netmask,gateway\nn1,"+row))
		if err != nil || list.Servers[0].Addresses[0].Gateway.String() != want {
			t.Errorf("%s: got %v, %v, expected gateway %s", row, list.Servers, err, want)
		}
	}
}

// releasedList is the grammar of the releases that read only HOSTNAME [ROLE].
func releasedList(text string) (entries []Entry, ok bool) {
	seen := map[string]bool{}
	for line := range strings.Lines(text) {
		line, _, _ = strings.Cut(line, "#")
		words := strings.FieldsFunc(line, func(r rune) bool { return unicode.IsSpace(r) || strings.ContainsRune(`,;"`, r) })
		if len(words) == 0 {
			continue
		}
		key, role := strings.ToLower(words[0]), member.Role(strings.ToLower(strings.Join(words[1:], " ")))
		if seen[key] || !Hostname.MatchString(words[0]) || !slices.Contains([]member.Role{member.NoRole, member.ControlPlane, member.Worker}, role) {
			return nil, false
		}
		seen[key] = true
		entries = append(entries, Entry{words[0], role})
	}
	return entries, len(entries) > 0
}

func TestListsKeepTheirReleasedMeaning(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	pick := func(from ...string) string { return from[random.IntN(len(from))] }
	names := strings.Fields("cp1 w1 w2 Alpha beta server Server node host machine device servers name Hostname fqdn ip role mac worker rack")
	compared := 0
	for range 5000 {
		var lines []string
		for range 1 + random.IntN(5) {
			separator, quote := pick(" ", "   ", "\t", ",", ";", ", "), pick("", "", "", `"`)
			comment := pick("", "", " # ", "#")
			if comment != "" {
				comment += strings.Join([]string{pick(names...), pick(names...), pick(names...)}, pick(" ", "  ", ",", ";", "|", "\t"))
			}
			lines = append(lines, pick("", "", "\n", "# name,role\n")+quote+pick(names...)+quote+pick("", separator, separator+"worker", separator+"Control-Plane")+comment)
		}
		text := strings.Join(lines, "\n")
		want, ok := releasedList(text)
		if !ok {
			continue
		}
		if want[0].Role == member.NoRole && slices.Contains([]string{"name", "Hostname", "fqdn"}, want[0].Name) {
			want = want[1:]
		}
		compared++
		if got, err := ReadList("f", strings.NewReader(text)); !slices.Equal(got.Entries, want) {
			t.Fatalf("%q: got %v, %v, expected %v", text, got.Entries, err, want)
		}
		mistyped := slices.Insert(lines, random.IntN(len(lines)+1), pick("Gamma", "gamma", "g1")+pick(" ", ",")+pick("wroker", "control plnae"))
		if got, err := ReadList("f", strings.NewReader(strings.Join(mistyped, "\n"))); err == nil {
			t.Fatalf("%q: got %v, expected an error", mistyped, got.Entries)
		}
	}
	if compared < 2000 {
		t.Errorf("compared only %d lists", compared)
	}
}
