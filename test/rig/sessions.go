package rig

import (
	"bytes"
	"context"
	"fmt"
	"net/netip"
	"os"
	"strings"

	"github.com/mustermetal/muster/test/rig/machine"
)

// Sessions are what both routers count of each BGP session with a server: since when it
// is up, and how many updates and withdrawals came. While nothing changes at a router,
// they are the same.
func (t ToR) Sessions(ctx context.Context) ([]string, error) {
	out, err := machine.Output(ctx, "birdc", "-r", "-s", t.rig.torFile("bird.ctl"), "show", "protocols", "all")
	if err != nil {
		return nil, err
	}
	return sessions(out), nil
}

func sessions(out string) []string {
	var all []string
	var name, since, neighbour, updates string
	for line := range strings.Lines(out) {
		key, value, _ := strings.Cut(strings.TrimSpace(line), ":")
		f := strings.Fields(line)
		switch {
		case len(f) > 4 && line[0] != ' ': // NAME PROTO TABLE STATE SINCE INFO
			name, since, neighbour = "", "", ""
			if f[1] == "BGP" && f[len(f)-1] == "Established" {
				name, since = f[0], f[4]
			}
		case name == "":
		case key == "Neighbor address":
			neighbour = strings.TrimSpace(value)
		case key == "Import updates":
			updates = strings.Fields(value)[0]
		case key == "Import withdraws":
			all = append(all, fmt.Sprintf("%s %s since %s: %s updates, %s withdrawals", name, neighbour, since, updates, strings.Fields(value)[0]))
		}
	}
	return all
}

// Refuse has both routers filter an IPv4 range from now on.
func (t ToR) Refuse(ctx context.Context, p netip.Prefix) error {
	conf, err := os.ReadFile(t.rig.torFile("bird.conf"))
	if err != nil {
		return err
	}
	conf = bytes.ReplaceAll(conf, []byte("master4; import all"), fmt.Appendf(nil, "master4; import where net !~ %s", p))
	if err := os.WriteFile(t.rig.torFile("bird.conf"), conf, 0o600); err != nil {
		return err
	}
	if _, err = machine.Output(ctx, "birdc", "-s", t.rig.torFile("bird.ctl"), "configure"); err == nil {
		_, err = machine.Output(ctx, "birdc", "-s", t.rig.torFile("bird.ctl"), "restart", `"tor*"`)
	}
	return err
}
