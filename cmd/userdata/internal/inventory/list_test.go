package inventory

import (
	"fmt"
	"strings"
	"testing"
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
		{"Servers\nHostname\nn1\nn2\n", names, 1},
		{"Server\nn1\nn2\n", names, 1},
		{"Rack 7\nn1\nn2\n", names, 1},
		{"\ufeffHostname;Role\r\nn1;Control-Plane\r\nn2;worker\r\n", roles, 0},
		{"sep=;\nLab, 2nd floor;;\nRole;Notes;Node name\nmaster;\"a; \"\"b\"\"\";n1\nworker;;n2\n", roles, 0},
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
		// Mistakes are not titles.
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
