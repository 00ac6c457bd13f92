package doctor

import (
	"context"

	"github.com/mustermetal/muster/pkg/member"
)

// HostFirewall describes the distribution's firewall, as opposed to muster's own.
type HostFirewall struct {
	Name     string // ufw or firewalld; empty if neither is active
	Complete bool   // it has all of muster's rules
	Blocks   bool   // no rule can admit the other servers
	Command  string // adds the missing rules
}

func (s Server) hostFirewall(ctx context.Context) member.Check {
	if s.HostFirewall == nil || s.Cluster.Spec.ID == "" {
		return notChecked("cannot connect to systemd, or cluster file not found")
	}
	f, err := s.HostFirewall(ctx)
	remedy := "Run " + f.Command + " on this server. The agent does this on servers whose user-data sets spec.host.openPorts: true."
	switch {
	case err != nil:
		return notChecked(err.Error())
	case f.Name == "":
		return ok("neither ufw nor firewalld is active")
	case f.Complete:
		return ok("%s allows the cluster's traffic", f.Name)
	case s.Cluster.Spec.Host.OpenPorts && s.Role == member.NoRole:
		return warn("The agent adds the rules when it starts (see journalctl -u muster-host).", "%s does not have muster's rules yet", f.Name)
	case s.Cluster.Spec.Host.OpenPorts:
		remedy = "Run " + f.Command + "."
	}
	if f.Blocks {
		return fail(remedy, "%s is active and blocks the cluster's ports", f.Name)
	}
	return warn("Your own rules may be sufficient. "+remedy, "%s is active and lacks some of muster's rules", f.Name)
}
