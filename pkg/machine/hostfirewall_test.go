package machine

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/mustermetal/muster/pkg/host"
	"github.com/mustermetal/muster/pkg/layout"
	"github.com/mustermetal/muster/pkg/machine/internal/hostsetup"
	"github.com/mustermetal/muster/pkg/member"
)

func TestHostFirewallComesFirst(t *testing.T) {
	const nextStep = "checking free space"
	for name, c := range map[string]struct {
		enabled, rules  string
		allowed, formed bool
		fails           error
		requested       bool
		want            string
	}{
		"disabled":      {enabled: "no", allowed: true, want: nextStep},
		"opened":        {enabled: "yes", allowed: true, requested: true, want: nextStep},
		"ufw fails":     {enabled: "yes", allowed: true, fails: errors.New("exit status 1"), requested: true, want: "cannot open the cluster's ports in ufw: exit status 1"},
		"named":         {enabled: "yes", want: "ufw is active and blocks the cluster's ports: run /usr/local/bin/bootstrap open-ports --yes on this server"},
		"own rules":     {enabled: "yes", rules: "### tuple ### allow any any 0.0.0.0/0 any 10.20.0.0/24 in\n", want: nextStep},
		"existing node": {enabled: "yes", formed: true, want: nextStep},
	} {
		t.Run(name, func(t *testing.T) {
			root, requested := t.TempDir(), false
			if err := os.CopyFS(root, fstest.MapFS{"usr/sbin/ufw": {}, "etc/ufw/ufw.conf": {Data: []byte("ENABLED=" + c.enabled)}, "etc/ufw/user.rules": {Data: []byte(c.rules)}}); err != nil {
				t.Fatal(err)
			}
			ctx, stop := context.WithCancelCause(t.Context()) // a node continues after a failed step
			defer stop(nil)
			h := &host.Host{Root: root, Prefix: layout.Local, Log: slog.New(slog.DiscardHandler), Formed: func() bool { return c.formed },
				Free: func(string) (uint64, error) {
					stop(errors.New(nextStep))
					return 0, context.Cause(ctx)
				}}
			h.Cluster.Spec.Host.OpenPorts, h.Cluster.Spec.Ports.Enrolment = c.allowed, 9762
			p := preparation{Host: h, root: root, units: activeUnits{"ufw.service": true}, log: slog.New(slog.DiscardHandler),
				setup: func(_ context.Context, r hostsetup.Request) error {
					requested = r.Firewall.Name == "ufw" && len(r.Firewall.Rules) > 0
					return c.fails
				}}
			err := p.Prepare(ctx, func(member.Preparation) {})
			var blocked interface{ BlocksPeers() string }
			if err == nil || !strings.Contains(err.Error(), c.want) || requested != c.requested || errors.As(err, &blocked) == (c.want == nextStep) {
				t.Errorf("got %v (requested: %t), want %q", err, requested, c.want)
			}
		})
	}
}

func TestNoticeHasAPathThatSudoFinds(t *testing.T) {
	const line = "muster: no problems detected on this server; run bootstrap status to see all servers."
	for path, want := range map[string]string{"/usr/bin": "run /usr/local/bin/bootstrap status", "/usr/local/bin:/usr/bin": "run bootstrap status"} {
		dir := t.TempDir()
		if err := os.CopyFS(dir, fstest.MapFS{"etc/sudoers": {Data: []byte("Defaults secure_path = " + path)}}); err != nil {
			t.Fatal(err)
		}
		if got := withFullPath(line, dir, layout.Local); !strings.Contains(got, want) {
			t.Errorf("secure_path %s: got %q", path, got)
		}
	}
}
