package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"net/http"
	"strings"

	"github.com/mustermetal/muster/pkg/bootstrap"
	"github.com/mustermetal/muster/pkg/cli"
	"github.com/mustermetal/muster/pkg/member"
)

const approveHelp = `bootstrap approve admits a server that is waiting for approval.

If the join policy is closed, run the command on a control plane with the fingerprint of the
server's key. Get the fingerprint from bootstrap status on the waiting server.

If the join policy is open, pass a hardware ID to admit a server beyond spec.servers.expect.
bootstrap status on a control plane lists the waiting servers.

If a server is waiting because too few cluster members are up to confirm the cluster CA, run the
command with --ca on that server. The server then trusts the cluster whose CA has the given hash.

Without --yes, this is a dry run that also lists the risks.

Usage: bootstrap approve FINGERPRINT|HW [--yes]
       bootstrap approve --ca sha256:… [--yes]

Examples:
  bootstrap approve 5f1c-9a2e-07bd-44c3-e618
  bootstrap approve 5f1c-9a2e-07bd-44c3-e618 --yes
  bootstrap approve 4c4c454400513610804cb4c04f4a3132 --yes
  bootstrap approve --ca sha256:9f86d081884c7d659a2feaa0c55ad015a3bf4f1b2b0b822cd15d6c15b0f00a08 --yes

Exit codes: 0 success, 1 failed (retry), 64 usage error, 69 the agent or the directory is
unavailable, 77 refused or not root.
`

// approveAct is what approve asks for: one of the three.
type approveAct struct {
	HW          string `json:"hw,omitempty"`
	CA          string `json:"ca,omitempty"`
	Fingerprint string `json:"fingerprint,omitempty"`
}

var approveCommand = act("approve", "admit a server that is waiting for approval", approveHelp, 1, func(set *flag.FlagSet) func(string) (approveAct, error) {
	ca := set.String("ca", "", "trust the cluster whose CA has this `hash`")
	return func(hw string) (approveAct, error) {
		hw, err := hardwareID(hw)
		switch {
		case err != nil:
			return approveAct{}, err
		case (hw == "") == (*ca == ""):
			return approveAct{}, errors.New("specify exactly one of a fingerprint, a hardware ID or --ca")
		case member.IsFingerprint(lower(hw)):
			return approveAct{Fingerprint: lower(hw)}, nil
		case hw != "" && (len(hw) != 32 || strings.Trim(hw, "0123456789abcdef") != ""):
			return approveAct{}, fmt.Errorf("invalid argument %q: must be a fingerprint (such as 5f1c-9a2e-07bd-44c3-e618) or a hardware ID (32 hex digits, the hw field of bootstrap status -o json)", hw)
		}
		return approveAct{HW: hw, CA: cli.CAHash(*ca)}, nil
	}
})

const removeHelp = `bootstrap remove permanently removes a member from the cluster's directory, revokes its
certificate and closes its connections. Run it on another control plane. If the command is
interrupted, run it again to resume.

Kubernetes is not modified. First drain and delete the node with kubectl and, for a control
plane, remove its etcd member with etcdctl; the output shows the commands. The removed server
still has its keys, so wipe its disk. If you reinstall the server, it can rejoin as a new
instance in place of the removed member.

Without --yes, this is a dry run that also lists the risks.

Usage: bootstrap remove NAME [--yes]

Examples:
  bootstrap remove cp3
  bootstrap remove cp3 --yes

Exit codes: 0 success, 1 failed (retry), 64 usage error, 69 the agent or the directory is
unavailable, 77 refused or not root.
`

const replaceHelp = `bootstrap replace replaces a permanently lost server with a new one of the same name. The new
server can be the same machine, reinstalled or reset, or a different one. The command deletes
the old server's etcd member, Node object, directory entry and certificate.

Power off the old server, then run the command on another control plane. If the new server is
already waiting, it joins automatically. If the command is interrupted, run it again to resume.

The command is refused while the old server is reachable, and if etcd or the directory would
have no quorum without it.

Without --yes, this is a dry run that also lists the risks.

Usage: bootstrap replace NAME [--yes]

Examples:
  bootstrap replace cp2                  # show what would be removed
  bootstrap replace cp2 --yes            # let the reinstalled cp2 join

Exit codes: 0 success, 1 failed (retry), 64 usage error, 69 the agent or the directory is
unavailable, 77 refused or not root.
`

// removeAct is what remove and replace ask for.
type removeAct struct {
	Name string `json:"name"` // or instance
}

var (
	removeCommand  = memberAct("remove", "permanently remove a member and revoke its certificate", removeHelp)
	replaceCommand = memberAct("replace", "replace a lost server with a new one of the same name", replaceHelp)
)

// memberAct is an act about a member.
func memberAct(name, summary, help string) cli.Command {
	return act(name, summary, help, 1, func(*flag.FlagSet) func(string) (removeAct, error) {
		return func(whom string) (removeAct, error) {
			if whom == "" {
				return removeAct{}, fmt.Errorf("specify the name of the member to %s (bootstrap status lists the names)", name)
			}
			return removeAct{lower(whom)}, nil
		}
	})
}

// handleMembers serves the acts about who belongs to the cluster.
func handleMembers(mux *http.ServeMux, server *bootstrap.Server) {
	handleAct(mux, "approve", func(ctx context.Context, yes bool, act approveAct) ([]string, error) {
		if act.CA != "" {
			return server.Approve(ctx, yes, act.CA)
		}
		if act.Fingerprint != "" {
			return server.ApproveKey(ctx, yes, act.Fingerprint)
		}
		return server.ApproveServer(ctx, yes, act.HW)
	})
	handleAct(mux, "replace", func(ctx context.Context, yes bool, act removeAct) ([]string, error) {
		return server.Replace(ctx, yes, act.Name)
	})
	handleAct(mux, "remove", func(ctx context.Context, yes bool, act removeAct) ([]string, error) {
		return server.Remove(ctx, yes, act.Name)
	})
}
