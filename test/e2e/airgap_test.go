package e2e

import (
	"fmt"
	"net/http"
	"net/netip"
	"os"
	"path/filepath"
	"regexp"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/test/mirror"
	"github.com/mustermetal/muster/test/rig"
	"github.com/mustermetal/muster/test/rig/machine"
	"github.com/mustermetal/muster/test/visit"
)

// Five servers with nothing but Debian and muster's packages reach one web server in their
// rack. It has what userdata lock --images pinned.
func TestAirGap(t *testing.T) {
	long(t, "TestBareServer has mirrors and archives, 6 minutes")
	layers := testImage(t).Lower
	c := begin(t, rig.Image{Lower: layers[len(layers)-1:]})
	// The directory is also what lock --from reads, which has the host in the path.
	from := t.TempDir()
	dir := filepath.Join(from, strings.TrimPrefix(c.base(8084), "http://"))
	c.must(mirror.Lay(dir, layers))
	site := new(site).serve(c, 8084, http.FileServer(http.Dir(dir)))
	spec := rig.Cluster{
		Servers: 5, ControlPlanes: 3, Services: true, PodNetwork: cluster.PodNetworkFlannel,
		Artifacts: fmt.Sprintf(`{mirrors: ["%s"], architectures: [amd64], versions: %s}`, site, mirror.Versions),
		Addons:    fmt.Sprintf("[{name: web, inline: %q}]", strings.Replace(visit.Manifest("web", 60*time.Second), "Policy: Cluster", "Policy: Local", 1)),
	}
	t.Log(c.lock(from, spec, "--images", "--registry", mirror.Registry(t, recipe(t))))
	archives, _ := filepath.Glob(filepath.Join(c.rig.Dir(), "images-*.tar"))
	c.run(append([]string{"mv", "-t", dir}, archives...)...)
	c.packages(dir)

	var err error
	c.servers, err = c.rig.AddCluster(c.ctx, binary(t, "userdata"), spec)
	c.must(err)
	c.bootAll()
	for _, s := range c.servers {
		c.sh(s, "cloud-init status --wait; cd /root && wget -q "+site+"/muster-bootstrap_linux_amd64.deb "+site+"/muster-userdata_linux_amd64.deb && dpkg -i *.deb && systemctl start muster")
	}
	worker := c.servers[4]
	c.contains(c.sh(worker, "/usr/bin/userdata version; /usr/bin/bootstrap version; /usr/lib/muster/disk.sh --help; dpkg -L muster-bootstrap muster-userdata"),
		"userdata ", "bootstrap ", "--formats", "/man8/bootstrap.8.gz", "/man1/userdata.1.gz", "/completions/userdata", "/system/muster.service")
	c.awaitReady(10 * time.Minute)
	at := netip.PrefixFrom(rig.ServicePool.Addr(), 32)
	first, err := visit.FirstAnswer(c.ctx, c.rig, netip.AddrPortFrom(at.Addr(), visit.Port))
	c.must(err)
	t.Logf("the Service is served by %s", first.Node)
	for _, s := range c.servers {
		if said := c.sh(s, "journalctl -u containerd -o cat | grep PullImage || true"); said != "" {
			t.Errorf("%s asked a registry: %s", s.Name, said)
		}
		c.sh(s, "dpkg --purge muster-bootstrap muster-userdata && systemctl daemon-reload")
	}
	c.sh(c.servers[0], "kubectl rollout status daemonset/web --timeout=2m")
	t.Run("without the packages a worker reboots", func(t *testing.T) {
		testWorkerReboots(t, c, at, c.servers[3], worker)
		testSlowPodEnds(t, c, worker)
	})
}

// testSlowPodEnds reads in the journal of the last shutdown that the pod had its minute, after
// the speaker had withdrawn.
func testSlowPodEnds(t *testing.T, c *formation, s *rig.Server) {
	said := c.sh(s, "journalctl -b -1 -o cat -u muster-announce -u muster-pods | sed -n '/^Stopping/,$p'")
	t.Log(said)
	order := regexp.MustCompile(`(?s)Stopped muster-announce.*sent SIGTERM" container=default/web-.*stopped container=default/web-\S+ after=1m0.*sent SIGTERM" container=kube-`)
	if !order.MatchString(said) {
		t.Errorf("expected %s", order)
	}
}

// packages makes those of today's programs in dir.
func (c *formation) packages(dir string) {
	for _, program := range []string{"bootstrap", "userdata"} {
		c.must(os.Symlink(binary(c.t, program), filepath.Join(dir, program+"_linux_"+runtime.GOARCH)))
	}
	c.run("../../images/package.sh", dir, runtime.GOARCH)
}

// run runs a program of this machine.
func (c *formation) run(argv ...string) string {
	c.t.Helper()
	out, err := machine.Output(c.ctx, argv...)
	c.must(err)
	return strings.TrimSpace(out)
}
