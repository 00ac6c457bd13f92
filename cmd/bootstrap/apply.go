package main

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"net/http"
	"os"

	"github.com/mustermetal/muster/cmd/internal/specsize"
	"github.com/mustermetal/muster/pkg/bootstrap"
	"github.com/mustermetal/muster/pkg/change"
	"github.com/mustermetal/muster/pkg/cli"
	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/input"
)

const applyHelp = `bootstrap apply applies a changed cluster file to a running cluster. Run it on any control
plane. FILE is your cluster file, without the secret. Files that it references, such as
add-ons, are resolved relative to it. A lock file in the same directory pins the agent and
Kubernetes. Changing kubernetes.version upgrades the cluster, one server at a time.

The command compares FILE with the latest revision of the spec. For each changed field, it
shows whether the change applies to running servers, applies only to servers that boot with new
user-data, or is not supported in a running cluster. If any change is unsupported, nothing is
applied.

With --yes, FILE becomes the next revision. Each server saves the revision, and restarts its
agent if the change affects that server. Host settings, such as containerd's or the firewall,
are tried on one server first, and rolled back if they break it. bootstrap status shows which
servers are still on an older revision, and why. Kubernetes is not affected, unless the output
reports that servers will be removed, upgraded or reconfigured.

To avoid overwriting a concurrent change, do a dry run first, then set --revision to the
revision number shown in its output.

Without --yes, this is a dry run. It also shows manual changes to the manifests, the kubelet
configuration and kubeadm's ConfigMaps. A configuration change or --reconfigure overwrites them.

Usage: bootstrap apply -f FILE|- [--revision N] [--reconfigure] [--yes] [-o text|json]

Examples:
  bootstrap apply -f cluster.yaml               # preview the changes
  bootstrap apply -f cluster.yaml --revision 3 --yes
  ssh cp1 bootstrap apply -f - < cluster.yaml
  bootstrap apply -f cluster.yaml -o json | jq -e '.effect != "new-cluster"'

Exit codes: 0 success or no changes, 1 failed (retry), 64 usage error, 65 invalid cluster file,
69 the agent or the directory is unavailable, 77 refused or not root.
`

// applyAct is what apply asks for (docs/formats.md).
type applyAct struct {
	Spec     string  `json:"spec"` // YAML: what servers share of the cluster file
	Expected *uint64 `json:"expected,omitempty"`
}

// revisionReply is the agent's answer, and what -o json prints.
type revisionReply struct {
	Version int `json:"version"`
	bootstrap.Revision
	Done bool `json:"done"` // it was written
}

// maxApply bounds a request, in bytes: JSON may write a spec with two bytes for one.
const maxApply = 2*cluster.SpecMax + maxAct

// handleApply serves the act.
func handleApply(mux *http.ServeMux, server *bootstrap.Server) {
	handleAnswer(mux, "apply", maxApply, func(ctx context.Context, yes bool, act applyAct) (revisionReply, error) {
		r, err := server.Apply(ctx, yes, act.Spec, act.Expected)
		return revisionReply{Version: actVersion, Revision: r, Done: yes && r.Is != r.Was}, err
	})
}

// applyOptions are the flags of the command.
type applyOptions struct {
	request
	file        string
	revision    int64
	reconfigure bool
}

var applyCommand = cli.Command{
	Name: "apply", Help: applyHelp,
	Summary: "apply a changed cluster file to a running cluster",
	Flags: func(set *flag.FlagSet) cli.Run {
		var o applyOptions
		o.flags(set)
		set.StringVar(&o.file, "f", "", "the cluster `file`, or - for standard input")
		set.BoolVar(&o.reconfigure, "reconfigure", false, "roll out the configuration even if it is unchanged, to overwrite drift or retry")
		set.Int64Var(&o.revision, "revision", -1, "apply only if this `revision` is still the latest")
		set.String("o", "text", "the output `format`: text or json")
		return o.run
	},
}

func (o *applyOptions) run(ctx context.Context, s cli.Streams, _ []string) error {
	if o.file == "" {
		return cli.Wrong(errors.New("-f is required: specify the cluster file, or - for standard input"))
	}
	act := applyAct{}
	if o.revision >= 0 {
		n := uint64(o.revision)
		act.Expected = &n
	}
	var err error
	if act.Spec, err = readShared(s.In, o.file); err != nil {
		return err
	}
	if o.reconfigure {
		act.Spec += "configurationRevision: 1\n" // the agent assigns the number
	}
	reply, err := askAnswer[applyAct, revisionReply](ctx, o.socket, "apply", o.yes, act)
	if err != nil {
		return err
	}
	if s.JSON {
		err = s.WriteJSON(reply)
	} else {
		_, err = io.WriteString(s.Out, revisionText(reply))
	}
	if err == nil && reply.Refused != "" {
		err = cli.Exit(cli.Permission, errors.New(reply.Refused))
	}
	return err
}

// readShared reads an operator's cluster file and leaves what servers share of it.
func readShared(in io.Reader, file string) (string, error) {
	name := file
	if file == "-" {
		name, file = "<stdin>", "."
	} else {
		f, err := os.Open(file)
		if err != nil {
			return "", cli.Exit(cli.Data, fmt.Errorf("cannot read the cluster file: %w", err))
		}
		defer f.Close()
		in = f
	}
	data, err := input.Read(name, in, cluster.SpecMax)
	if err = cmp.Or(err, input.CheckValues(name, data)); errors.Is(err, input.ErrTooLarge) {
		return "", fmt.Errorf("%w, and specify large add-ons by url and sha256", err)
	} else if err != nil {
		return "", fmt.Errorf("cannot read the cluster file: %w", err)
	}
	if bytes.Contains(cluster.Text(data), []byte(cluster.Hidden)) {
		return "", cli.Exit(cli.Data, fmt.Errorf("%s contains the placeholder %s, which hides a password in printed cluster files: replace it with the real password", name, cluster.Hidden))
	}
	beside, problems := besides(file)
	c, more := cluster.ParseSpec(name, data, beside)
	if err := cluster.Err(append(problems, more...)); err != nil {
		return "", cli.Exit(cli.Data, err)
	}
	c.Programs = c.LockedPrograms()
	if err := cluster.Err(specsize.Check(name, c)); err != nil {
		return "", cli.Exit(cli.Data, err)
	}
	text, err := cluster.Marshal(cluster.Shared(c))
	return string(text), err
}

// besides is what lies beside a cluster file: what it names, and its lock file, which
// pins the agent and Kubernetes. That of standard input is here, without a lock file.
func besides(file string) (cluster.Beside, []cluster.Problem) {
	beside := cluster.Beside{Read: input.Included(file)}
	path := input.LockPath(file)
	data, err := input.ReadDocument(path)
	if errors.Is(err, input.ErrTooLarge) {
		return beside, []cluster.Problem{{File: path, Line: 1, Col: 1, Severity: cluster.SeverityError, Message: err.Error(), Hint: "create it with `userdata lock`"}}
	} else if err != nil {
		return beside, nil
	}
	lock, problems := cluster.ParseLock(path, data)
	if cluster.Err(problems) == nil {
		beside.Lock = &lock
	}
	return beside, problems
}

// revisionText tells a person what is applied, or would be.
func revisionText(r revisionReply) string {
	var b bytes.Buffer
	if r.Effect == "" {
		fmt.Fprintf(&b, "No changes from the latest revision (%d).\n", r.Was)
	} else {
		fmt.Fprintf(&b, "Changes from spec revision %d:\n", r.Was)
		b.WriteString(change.Text(r.Changes))
	}
	for _, sentence := range r.Next {
		fmt.Fprintln(&b, sentence)
	}
	switch {
	case r.Is == r.Was:
	case r.Done:
		fmt.Fprintf(&b, "Saved revision %d. Run bootstrap status to follow the rollout.\n", r.Is)
	default:
		fmt.Fprintf(&b, "Dry run: nothing was changed. Add --revision %d --yes to proceed.\n", r.Was)
	}
	return b.String()
}
