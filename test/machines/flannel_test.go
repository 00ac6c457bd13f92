package machines

import (
	"bytes"
	"context"
	"crypto/tls"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-containerregistry/pkg/v1/layout"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"gopkg.in/yaml.v3"

	"github.com/mustermetal/muster/images"
	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/kubeapi"
	"github.com/mustermetal/muster/pkg/podnetwork"
	"github.com/mustermetal/muster/test/apiserver"
	"github.com/mustermetal/muster/test/rig/machine"
)

// This file stands in for the kubelet: it runs flannel's container with runc. The API server runs
// outside the VM, where it needs no emulation.

// apiService is the address of the Service kubernetes. The rack's router has it.
const apiService = "10.96.0.1"

// defaultCapabilities are those that containerd gives to every container.
const defaultCapabilities = "CHOWN DAC_OVERRIDE FSETID FOWNER MKNOD NET_RAW SETGID SETUID SETFCAP SETPCAP NET_BIND_SERVICE SYS_CHROOT KILL AUDIT_WRITE"

// flannelObject decodes the object of one kind in muster's manifest.
func flannelObject(t *testing.T, spec cluster.Spec, kind string, into any) {
	manifestObject(t, podnetwork.Manifest(spec, nil), kind, into)
}

func manifestObject(t *testing.T, manifest []byte, kind string, into any) {
	for documents := yaml.NewDecoder(bytes.NewReader(manifest)); ; {
		var document yaml.Node
		var object struct{ Kind string }
		must(t, errors.Join(documents.Decode(&document), document.Decode(&object)))
		if object.Kind == kind {
			must(t, document.Decode(into))
			return
		}
	}
}

// prepareFlannel starts an API server with two nodes, and puts what the container needs into files.
func prepareFlannel(t *testing.T, r *rack, spec cluster.Spec, files string) {
	o := images.Options{Cache: r.cache, Log: os.Stderr}
	image, err := images.Ensure(t.Context(), o)
	must(t, err)
	run(t, "cp", image.Lower[0]+"/usr/local/sbin/runc", files)
	for _, s := range spec.Static { // runc creates mount points, so containers cannot share a root
		unpackImage(t, o, "flannel_", filepath.Join(files, s.Hostname))
	}

	access := apiserver.Start(t)
	create := func(path kubeapi.Path, object any) {
		body, err := json.Marshal(object)
		must(t, errors.Join(err, access.API().Call(t.Context(), http.MethodPost, path, body, nil)))
	}
	accounts := kubeapi.At("/api/v1/namespaces/kube-flannel/serviceaccounts")
	for _, c := range []struct {
		kind string
		path kubeapi.Path
	}{
		{"Namespace", kubeapi.At("/api/v1/namespaces")}, {"ServiceAccount", accounts},
		{"ClusterRole", kubeapi.At("/apis/rbac.authorization.k8s.io/v1/clusterroles")},
		{"ClusterRoleBinding", kubeapi.At("/apis/rbac.authorization.k8s.io/v1/clusterrolebindings")},
	} {
		var object map[string]any
		flannelObject(t, spec, c.kind, &object)
		create(c.path, object)
	}
	for i, s := range spec.Static {
		create(kubeapi.At("/api/v1/nodes"), map[string]any{
			"metadata": map[string]any{"name": s.Hostname, "annotations": map[string]string{"volumes.kubernetes.io/controller-managed-attach-detach": "true"}},
			"spec":     map[string]any{"podCIDR": podRanges(i + 1)[0], "podCIDRs": podRanges(i + 1)},
		})
	}
	var config struct{ Data map[string]string }
	flannelObject(t, spec, "ConfigMap", &config)
	for name, text := range config.Data {
		write(t, files+"/config/"+name, text)
	}
	offerAPI(t, r, access, accounts.Object("flannel"), files)
}

// offerAPI makes the API server reachable from the guest, and puts a service account's credentials into files.
func offerAPI(t *testing.T, r *rack, access kubeapi.Access, account kubeapi.Path, files string) {
	var request struct{ Status struct{ Token string } }
	must(t, access.API().Call(t.Context(), http.MethodPost, account.Object("token"), []byte("{}"), &request))
	write(t, files+"/account/token", request.Status.Token)
	conn, err := tls.Dial("tcp", access.Server.Host, &tls.Config{RootCAs: access.Roots})
	must(t, err)
	defer conn.Close()
	chain := conn.ConnectionState().PeerCertificates
	write(t, files+"/account/ca.crt", string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: chain[len(chain)-1].Raw})))

	rack := namespace(r.netns)
	rack.sh(t, "ip address add %s/32 dev lo; ip route add 203.0.113.0/24 via %s", apiService, stockAddress)
	serve(rack.listen(t, apiService+":443"), func(client net.Conn) {
		server, err := net.Dial("tcp", access.Server.Host)
		if err != nil {
			return // flannel logs the failure
		}
		go func() {
			defer server.Close()
			_, _ = io.Copy(server, client)
		}()
		_, _ = io.Copy(client, server)
	})
}

func unpackImage(t *testing.T, o images.Options, prefix, root string) {
	dir := t.TempDir()
	run(t, "tar", "-C", dir, "-xf", archive(t, o, prefix))
	index, err := layout.ImageIndexFromPath(dir)
	must(t, err)
	manifest, err := index.IndexManifest()
	must(t, err)
	image, err := index.Image(manifest.Manifests[0].Digest)
	must(t, errors.Join(err, os.Mkdir(root, 0o755)))
	layers := mutate.Extract(image)
	defer layers.Close()
	_, err = machine.OutputOf(t.Context(), layers, "tar", "-C", root, "-x")
	must(t, err)
}

type container struct {
	Command, Args []string
	Lifecycle     struct {
		PostStart struct{ Exec struct{ Command []string } } `yaml:"postStart"`
	}
	SecurityContext struct{ Capabilities struct{ Add []string } } `yaml:"securityContext"`
	VolumeMounts    []struct {
		Name string
		Path string `yaml:"mountPath"`
	} `yaml:"volumeMounts"`
}

func flannelContainer(t *testing.T, spec cluster.Spec) container {
	return daemonContainer(t, podnetwork.Manifest(spec, nil))
}

func daemonContainer(t *testing.T, manifest []byte) container {
	var daemonSet struct {
		Spec struct {
			Template struct {
				Spec struct{ Containers []container }
			}
		}
	}
	manifestObject(t, manifest, "DaemonSet", &daemonSet)
	return daemonSet.Spec.Template.Spec.Containers[0]
}

func (n *node) startFlannel(t *testing.T, spec cluster.Spec) {
	type object = map[string]any
	c := flannelContainer(t, spec)
	var args, capabilities []string
	for _, arg := range slices.Concat(c.Command, c.Args) {
		args = append(args, strings.ReplaceAll(arg, "$(HOST_IP)", n.addrs[0].String()))
	}
	for _, name := range append(strings.Fields(defaultCapabilities), c.SecurityContext.Capabilities.Add...) {
		capabilities = append(capabilities, "CAP_"+name)
	}
	bind := func(source, path string) object {
		return object{"source": source, "destination": path, "options": []string{"bind"}}
	}
	mounts := []object{
		{"type": "proc", "source": "proc", "destination": "/proc"}, {"type": "tmpfs", "source": "tmpfs", "destination": "/dev"},
		{"type": "sysfs", "source": "sysfs", "destination": "/sys", "options": []string{"ro"}},
		bind(guestFiles+"account", "/var/run/secrets/kubernetes.io/serviceaccount"),
	}
	for _, m := range c.VolumeMounts {
		source := filepath.Join(n.dir, m.Name)
		switch m.Name {
		case "config":
			source = guestFiles + "config"
		case "xtables-lock":
			write(t, source, "")
		default:
			must(t, os.MkdirAll(source, 0o755))
		}
		mounts = append(mounts, bind(source, m.Path))
	}
	config, err := json.Marshal(object{
		"ociVersion": "1.2.0", "root": object{"path": guestFiles + string(n.namespace)}, "mounts": mounts,
		"linux": object{"namespaces": []object{{"type": "mount"}, {"type": "pid"}}, "readonlyPaths": []string{"/proc/sys"}},
		"process": object{
			"cwd": "/", "args": args, "capabilities": object{"bounding": capabilities, "effective": capabilities, "permitted": capabilities},
			"env": []string{
				"PATH=/usr/sbin:/usr/bin:/sbin:/bin", "NODE_NAME=" + string(n.namespace),
				"KUBERNETES_SERVICE_HOST=" + apiService, "KUBERNETES_SERVICE_PORT=443",
			},
		},
	})
	must(t, err)
	write(t, n.dir+"/config.json", string(config))
	n.flannel = n.start(t, guestFiles+"runc", "run", "--bundle", n.dir, string(n.namespace))
}

// awaitFlannel waits until the readiness probe passes, and runs the container's postStart hook.
func (n *node) awaitFlannel(t *testing.T, spec cluster.Spec) {
	t.Helper()
	dial := func(_ context.Context, network, address string) (net.Conn, error) { return n.dial(network, address) }
	client := http.Client{Transport: &http.Transport{DialContext: dial, DisableKeepAlives: true}}
	eventually(t, fmt.Sprintf("flannel is ready on %s", n.namespace), func() error {
		select {
		case <-n.flannel.ended:
			t.Fatalf("flannel has exited on %s", n.namespace)
		default:
		}
		response, err := client.Get(fmt.Sprintf("http://127.0.0.1:%d/readyz", cluster.FlannelHealthPort))
		if err != nil {
			return err
		}
		defer response.Body.Close()
		if response.StatusCode != http.StatusOK {
			return errors.New(response.Status)
		}
		return nil
	})
	// The container has no network namespace of its own, so runc does not enter the node's.
	hook := flannelContainer(t, spec).Lifecycle.PostStart.Exec.Command
	run(t, machine.InNetns(string(n.namespace), append([]string{guestFiles + "runc", "exec", string(n.namespace)}, hook...)...)...)
}
