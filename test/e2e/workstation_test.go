package e2e

import (
	"strings"
	"time"
)

// tryOperate runs a script on the workstation, without a terminal, and returns all of its output.
func (c *formation) tryOperate(script string) (string, error) {
	c.t.Helper()
	began := time.Now()
	out, err := c.rig.Workstation().Exec(c.ctx, "sh", "-ec", "exec 2>&1; "+script)
	c.t.Logf("$ %s   # %s\n%s", script, time.Since(began).Round(100*time.Millisecond), strings.TrimSpace(out))
	return out, err
}

func (c *formation) operate(script string) string {
	c.t.Helper()
	out, err := c.tryOperate(script)
	c.must(err)
	return out
}

// operateFails checks that a script fails with these texts in its output.
func (c *formation) operateFails(script string, wants ...string) {
	c.t.Helper()
	out, err := c.tryOperate(script)
	if err == nil {
		c.t.Errorf("%s succeeded", script)
	}
	c.contains(out, wants...)
}

// awaitOperate repeats a script until it succeeds.
func (c *formation) awaitOperate(limit time.Duration, script string) {
	c.t.Helper()
	c.eventually(limit, script, func() error {
		_, err := c.rig.Workstation().Exec(c.ctx, "sh", "-ec", script)
		return err
	})
}

// restoreRemotely is restore for a userdata command. The dry run is refused until gossip has
// declared the lost servers dead.
func (c *formation) restoreRemotely(command string) {
	c.t.Helper()
	c.awaitOperate(2*time.Minute, command)
	c.operate("timeout 6m " + command + " --yes")
	c.awaitOperate(time.Minute, "kubectl --request-timeout=5s get nodes")
}
