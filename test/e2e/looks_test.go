package e2e

import (
	"encoding/xml"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/mustermetal/muster/pkg/member"
)

const metricsAt = 9764

// testLooks is what people do with a healthy cluster, and with one whose kubelet they have stopped.
func testLooks(t *testing.T, c *formation) {
	c.t = t
	cp1, w1 := c.named("cp1"), c.named("w1")
	c.sh(cp1, "bootstrap status --watch --timeout 1m")
	c.sh(w1, "systemctl stop kubelet")
	c.awaitSays(cp1, 15*time.Second, "PROBLEM: w1")
	if out, err := cp1.Exec(c.ctx, "sh", "-c", "bootstrap status --watch --timeout 1ms; echo exit $?"); err != nil || !strings.Contains(out, "PROBLEM: w1: kubelet is not running") || !strings.HasSuffix(out, "exit 1\n") {
		t.Errorf("%v:\n%s", err, out)
	}

	var found struct{ Checks []member.Check }
	c.execJSON(t, cp1, &found, "bootstrap", "doctor", "-o", "json") // which ends with 1 if one fails
	if t.Logf("bootstrap doctor --all\n%s", c.sh(c.named("w2"), "bootstrap doctor --all")); len(found.Checks) < 40 {
		t.Errorf("%d checks", len(found.Checks))
	}
	text := c.sh(w1, "bootstrap timeline formation")
	t.Log(text)
	c.contains(text, "critical path", "KKK", "cp2 ", "w2 ")
	c.must(xml.Unmarshal([]byte(c.sh(w1, "bootstrap timeline formation --svg")), new(struct{})))
	c.contains(c.sh(cp1, "bootstrap report"), "holds "+elasticIP.Addr().String(), "w1: kubelet is not running", "<svg")
	c.contains(c.sh(cp1, fmt.Sprintf("curl -sf http://%s:%d/metrics", w1.Addr, metricsAt)), `muster_check_failing{check="kubelet"} 1`, `muster_bgp_session_up{router="169.254.255.1"} 1`)

	// Secrets that some program has logged are in no byte of the archive.
	const secrets = `{ sed -n 's/^secret: //p' /etc/muster/cluster.yaml | tr -d '"'; echo rig-tor; echo abcdef.0123456789abcdef; } > /run/planted; `
	c.sh(w1, secrets+"systemd-run --wait --unit=muster-planted cat /run/planted")
	c.sh(cp1, secrets+`sed -n 's/.*secret"*: "*\([^"]*\).*/\1/p' /etc/kubernetes/pki/encryption.yaml >> /run/planted; sed -n 2p /etc/kubernetes/pki/ca.key >> /run/planted
systemd-run --wait --unit=muster-planted cat /etc/kubernetes/pki/ca.key /etc/kubernetes/pki/encryption.yaml
bootstrap support --all /run/all.tar.gz
test $(wc -l < /run/planted) -ge 5; test $(tar tf /run/all.tar.gz | grep -c journal/muster.log) = 5
tar xOf /run/all.tar.gz muster-support/w1/journal/muster-units.log | grep -q REDACTED
! zcat /run/all.tar.gz | grep -aFf /run/planted`)
	c.contains(c.refused(w1, "bootstrap support --all /run/all.tar.gz"), "only control planes")

	c.eventually(4*time.Minute, "the problem to be told without anybody asking", func() error {
		_, err := w1.Exec(c.ctx, "sh", "-ec", "systemctl show -P StatusText muster | grep 'PROBLEM: w1: kubelet'; grep 'kubelet is not' /run/motd.d/muster")
		if err == nil {
			_, err = cp1.Exec(c.ctx, "sh", "-ec", "kubectl describe node w1 > /run/w1; grep 'muster.dev/problem' /run/w1; grep ServerProblem /run/w1")
		}
		return err
	})
	console, err := os.ReadFile(w1.Console())
	c.must(err)
	c.contains(string(console), "muster: PROBLEM: w1: kubelet")
	c.sh(w1, "systemctl start kubelet")
	c.sh(cp1, "bootstrap status --watch --timeout 2m")
}
