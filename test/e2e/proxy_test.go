package e2e

import (
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"net"
	"net/http"
	"net/http/httputil"
	"net/netip"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/test/corporate"
	"github.com/mustermetal/muster/test/faults/fabric"
	"github.com/mustermetal/muster/test/mirror"
	"github.com/mustermetal/muster/test/rig"
	"github.com/mustermetal/muster/test/visit"
)

// Bare servers get the agent, Kubernetes, an add-on and all images through tinyproxy. The mirror and
// the registry listen on the router's loopback address, and only the proxy resolves their names.
func TestProxy(t *testing.T) {
	long(t, "the tests of pkg/host and pkg/userdata use the same proxy")
	const mirrorHost, registryHost = "mirror.corp.test:8443", "registry.corp.test:5000"
	layers := testImage(t).Lower
	c := begin(t, rig.Image{Lower: layers[len(layers)-1:]})
	listen := func(port int) (l net.Listener) {
		c.must(fabric.In(c.rig.RouterNamespace(), func() (err error) {
			l, err = net.Listen("tcp", fmt.Sprint("127.0.0.1:", port))
			return err
		}))
		return l
	}
	proxy := corporate.StartProxy(t, rig.MetadataAddr.String(), "nsenter", "--net="+c.rig.RouterNamespace())

	from := t.TempDir() // for lock --from, which has the host in the path
	dir := filepath.Join(from, mirrorHost)
	agent, err := os.ReadFile(binary(t, "bootstrap"))
	c.must(err)
	web := []byte(strings.Replace(visit.Manifest("web", time.Second), "imagePullPolicy: Never", "imagePullPolicy: Always", 1))
	c.must(mirror.Lay(dir, layers))
	c.must(mirror.Put(filepath.Join(dir, "bootstrap"), agent, "bootstrap.sha256"))
	c.must(os.WriteFile(filepath.Join(dir, "web.yaml"), web, 0o644))
	mirrorCA, registryCA := corporate.NewCA(t), corporate.NewCA(t)
	mirrorCA.Serve(t, listen(8443), http.FileServer(http.Dir(dir)))

	// The test registry has each image below the name of its original registry.
	upstream := mirror.Registry(t, recipe(t))
	registryCA.Serve(t, listen(5000), corporate.TokenAuth(&httputil.ReverseProxy{Rewrite: func(r *httputil.ProxyRequest) {
		r.SetURL(&url.URL{Scheme: "http", Host: upstream})
		r.Out.URL.Path = strings.Replace(r.In.URL.Path, "/v2/", "/v2/"+r.In.URL.Query().Get("ns")+"/", 1)
	}}, "https://"+registryHost))

	for name, text := range map[string]string{"mirror-ca.pem": mirrorCA.PEM, "registry-ca.pem": registryCA.PEM, "proxy.password": corporate.ProxyPassword, "registry.password": corporate.RegistryPassword} {
		for _, beside := range []string{from, c.rig.Dir()} {
			c.must(os.WriteFile(filepath.Join(beside, name), []byte(text+"\n"), 0o600))
		}
	}
	spec := rig.Cluster{
		Servers: 2, ControlPlanes: 1, Services: true, PodNetwork: cluster.PodNetworkFlannel,
		Artifacts: fmt.Sprintf(`{mirrors: ["https://%s"], architectures: [amd64], versions: %s}`, mirrorHost, mirror.Versions),
		Addons:    fmt.Sprintf(`[{name: web, url: "https://%s/web.yaml", sha256: "%x"}]`, mirrorHost, sha256.Sum256(web)),
		Spec: []string{
			fmt.Sprintf(`agent: {urls: ["https://%s/bootstrap"], sha256: {amd64: "%x"}}`, mirrorHost, sha256.Sum256(agent)),
			fmt.Sprintf(`proxy: {http: %q, https: %[1]q, passwordFile: proxy.password}`, strings.Replace(proxy.URL, ":"+corporate.ProxyPassword, "", 1)),
			`trust: {cas: [mirror-ca.pem]}`,
			fmt.Sprintf(`registries: [{name: _default, mirrors: ["https://%s"]}, {name: %[1]q, ca: registry-ca.pem, username: %q, passwordFile: registry.password}]`, registryHost, corporate.RegistryUser),
		},
	}
	t.Log(c.lock(from, spec, "--registry", upstream))
	c.servers, err = c.rig.AddCluster(c.ctx, binary(t, "userdata"), spec)
	c.must(err)
	c.bootAll()
	c.awaitReady(10 * time.Minute)
	first, err := visit.FirstAnswer(c.ctx, c.rig, netip.AddrPortFrom(rig.ServicePool.Addr(), visit.Port))
	c.must(err)
	t.Logf("the Service is served by %s", first.Node)

	// These use the API server's connections to the kubelet, and the kubelet's to containerd.
	plane := c.servers[0]
	c.sh(plane, "kubectl -n kube-system logs daemonset/kube-proxy && kubectl rollout status daemonset/web --timeout=2m")
	requests := proxy.Requests(t)
	slices.Sort(requests)
	if got, want := slices.Compact(requests), []string{"CONNECT " + mirrorHost, "CONNECT " + registryHost}; !slices.Equal(got, want) {
		t.Errorf("the proxy was asked for %q, expected only %q", got, want)
	}
	if objects := c.sh(plane, "kubectl get pods,daemonsets,configmaps -A -o yaml"); strings.Contains(strings.ToLower(objects), "https_proxy") {
		t.Error("a pod or ConfigMap has proxy variables")
	}
	for _, s := range c.servers {
		users := c.sh(s, `for p in /proc/[0-9]*; do if grep -qis https_proxy= $p/environ; then cat $p/comm; fi; done | sort -u`)
		if got := strings.Fields(users); !slices.Equal(got, []string{"containerd", "containerd-shim"}) {
			t.Errorf("on %s, these programs have proxy variables: %q", s.Name, got)
		}
		testPasswordsStayPrivate(t, c, s)
	}
}

func testPasswordsStayPrivate(t *testing.T, c *formation, s *rig.Server) {
	passwords := []string{corporate.ProxyPassword, corporate.RegistryPassword, base64.StdEncoding.EncodeToString([]byte(corporate.RegistryUser + ":" + corporate.RegistryPassword))}
	commands := []string{"journalctl --no-pager", "systemctl show muster muster-fetch containerd kubelet", "bootstrap status -o json", "cat /proc/[0-9]*/cmdline || true"}
	if s == c.servers[0] {
		commands = append(commands, "kubectl get configmaps -A -o yaml")
	}
	for _, command := range commands {
		if out := c.sh(s, command); slices.ContainsFunc(passwords, func(p string) bool { return strings.Contains(out, p) }) {
			t.Errorf("on %s, the output of %q contains a password", s.Name, command)
		}
	}
	c.must(s.WriteFile(c.ctx, "/root/passwords", []byte(strings.Join(passwords, "\n")), 0o600))
	find := func(mode string) string {
		return c.sh(s, "find /etc /run /var /opt /tmp -path /run/containerd -prune -o -path /var/lib/containerd -prune -o -type f -size -4096k -perm "+mode+" -exec grep -lsFf /root/passwords {} + || true")
	}
	c.contains(find("600"), "/etc/muster/proxy.env", "/etc/containerd/certs.d/_default/hosts.toml")
	if files := find("-004"); files != "" {
		t.Errorf("on %s, world-readable files contain a password:\n%s", s.Name, files)
	}
}
