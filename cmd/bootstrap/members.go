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

const approveHelp = `bootstrap approve admits a server that waits for approval.

With a fingerprint, on a control plane: admits the server that has this key to a cluster whose
door is closed. Take it from bootstrap status on the waiting server.

With a hardware ID, where the door is open: admits that server although the cluster already has
all the servers that it expects. bootstrap status on a control plane lists those that wait.

With --ca, on the waiting server itself: accepts the formed cluster whose CA has this hash,
if too few servers are left to confirm it.

Without --yes it only shows what would happen, and the risks.

Usage: bootstrap approve FINGERPRINT|HW [--yes]
       bootstrap approve --ca sha256:… [--yes]

Examples:
  bootstrap approve 5f1c-9a2e-07bd-44c3-e618
  bootstrap approve 5f1c-9a2e-07bd-44c3-e618 --yes
  bootstrap approve 4c4c454400513610804cb4c04f4a3132 --yes
  bootstrap approve --ca sha256:9f86d081884c7d659a2feaa0c55ad015a3bf4f1b2b0b822cd15d6c15b0f00a08 --yes

Exit codes: 0 done, 1 failed (run it again), 64 wrong command line, 69 the agent or the
directory does not answer, 77 refused, with the reason, or not root.
`

// approveAct is what approve asks for: one of the three.
type approveAct struct {
	HW          string `json:"hw,omitempty"`
	CA          string `json:"ca,omitempty"`
	Fingerprint string `json:"fingerprint,omitempty"`
}

var approveCommand = act("approve", "admit a server that waits for approval", approveHelp, 1, func(set *flag.FlagSet) func(string) (approveAct, error) {
	ca := set.String("ca", "", "the `hash` of the CA of the cluster to accept")
	return func(hw string) (approveAct, error) {
		switch {
		case (hw == "") == (*ca == ""):
			return approveAct{}, errors.New("expected either a fingerprint, a hardware ID or --ca")
		case member.IsFingerprint(strings.ToLower(hw)):
			return approveAct{Fingerprint: strings.ToLower(hw)}, nil
		case hw != "" && (len(hw) != 32 || strings.Trim(hw, "0123456789abcdef") != ""):
			return approveAct{}, fmt.Errorf("%q is not a hardware ID: 32 hex digits, shown as hw by bootstrap status -o json; nor a fingerprint, such as 5f1c-9a2e-07bd-44c3-e618", hw)
		}
		return approveAct{HW: hw, CA: *ca}, nil
	}
})

const removeHelp = `bootstrap remove permanently removes a member from the cluster's directory, and revokes its
certificate. Its connections are closed. Run it on another control plane. If it is
interrupted, run it again: it continues.

It does not change Kubernetes: first drain and delete the node with kubectl, and remove a
control plane's etcd member with etcdctl; the command shows how. The server still has its
keys, so wipe its disk. A reinstalled server comes back as a new instance, and may take the
free place.

Without --yes it only shows what would happen, and the risks.

Usage: bootstrap remove NAME [--yes]

Examples:
  bootstrap remove cp3
  bootstrap remove cp3 --yes

Exit codes: 0 done, 1 failed (run it again), 64 wrong command line, 69 the agent or the
directory does not answer, 77 refused, with the reason, or not root.
`

const replaceHelp = `bootstrap replace gives the place of a permanently lost server to a new one with the same
name: reinstalled, reset, or another machine. It removes what is left of the old server: its
etcd member, its node in Kubernetes, its place in the directory and its certificate. Run it on
another control plane, with the old server powered off. The new one may already be waiting,
and then joins automatically. If the command is interrupted, run it again: it continues.

It refuses while the old server is visible, and where etcd or the directory would have no
majority without it.

Without --yes it only shows what would happen, and the risks.

Usage: bootstrap replace NAME [--yes]

Examples:
  bootstrap replace cp2                  # what would be removed
  bootstrap replace cp2 --yes            # while the reinstalled cp2 waits for its place

Exit codes: 0 done, 1 failed (run it again), 64 wrong command line, 69 the agent or the
directory does not answer, 77 refused, with the reason, or not root.
`

// removeAct is what remove and replace ask for.
type removeAct struct {
	Name string `json:"name"` // or instance
}

var (
	removeCommand  = memberAct("remove", "permanently remove a member and its certificate", removeHelp)
	replaceCommand = memberAct("replace", "give the place of a lost server to a new one with its name", replaceHelp)
)

// memberAct is an act about a member.
func memberAct(name, summary, help string) cli.Command {
	return act(name, summary, help, 1, func(*flag.FlagSet) func(string) (removeAct, error) {
		return func(whom string) (removeAct, error) {
			if whom == "" {
				return removeAct{}, fmt.Errorf("the member to %s is missing: bootstrap status lists the names", name)
			}
			return removeAct{whom}, nil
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
