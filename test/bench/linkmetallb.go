package main

import (
	"bytes"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/mustermetal/muster/images"
	"github.com/mustermetal/muster/pkg/kubeapi"
	"github.com/mustermetal/muster/test/apiserver"
	"github.com/mustermetal/muster/test/rig/machine"
)

// relistPeriod is how often the kubelet lists its containers, and so notices one that has exited. That
// is sooner than three failures of kubeadm's readiness probe, which runs every second.
const relistPeriod = time.Second

// metalLBObjects takes the shared address.
const metalLBObjects = `
{apiVersion: v1, kind: ServiceAccount, metadata: {name: default}}
---
{apiVersion: metallb.io/v1beta1, kind: IPAddressPool, metadata: {name: lan}, spec: {addresses: [%s/32]}}
---
{apiVersion: metallb.io/v1beta1, kind: L2Advertisement, metadata: {name: lan}}
---
{apiVersion: v1, kind: Service, metadata: {name: api}, spec: {type: LoadBalancer, externalTrafficPolicy: Local, ports: [{port: 8443}]}}
`

// metalLBServerObjects takes a server's name and address. Speakers find each other through their Pods.
const metalLBServerObjects = `---
{apiVersion: v1, kind: Node, metadata: {name: %[1]s}, status: {addresses: [{type: InternalIP, address: %[2]s}]}}
---
{apiVersion: v1, kind: Pod, metadata: {name: %[1]s, labels: {app: metallb, component: speaker}},
 spec: {nodeName: %[1]s, hostNetwork: true, containers: [{name: speaker, image: speaker}]}}
---
{apiVersion: discovery.k8s.io/v1, kind: EndpointSlice, metadata: {name: %[1]s, labels: {kubernetes.io/service-name: api}},
 addressType: IPv4, endpoints: [{addresses: [%[2]s], nodeName: %[1]s}]}
`

// metalLBContender runs MetalLB's speaker with the settings of its manifest. The speakers use a real
// API server that no fault affects. The benchmark does the work of MetalLB's controller, kube-proxy,
// the kubelet and the EndpointSlice controller.
func (b *bench) metalLBContender(ctx context.Context, r *linkRack) (c linkContender, err error) {
	o := images.Options{Cache: b.cache, Log: os.Stderr}
	bin, err := images.Programs(ctx, o)
	if err != nil {
		return c, err
	}
	archives, manifest, err := images.EnsureMetalLB(ctx, o)
	if err != nil {
		return c, err
	}
	speaker, kubeconfig := filepath.Join(filepath.Dir(archives[0]), "bin/speaker"), filepath.Join(r.dir, "kubeconfig")
	server, err := apiserver.Launch(ctx, bin, r.dir)
	if err != nil {
		return c, err
	}
	r.cleanups = append(r.cleanups, func() { server.Stop() })
	config, err := server.Kubeconfig()
	if err := errors.Join(err, os.WriteFile(kubeconfig, config, 0o600), os.WriteFile(filepath.Join(r.dir, "secretkey"), []byte(rand.Text()), 0o600)); err != nil {
		return c, err
	}
	if err := createMetalLBObjects(ctx, r, filepath.Join(bin, "kubectl"), kubeconfig, manifest); err != nil {
		return c, err
	}
	for _, s := range r.servers {
		l, err := s.Listen(server.Access.Server.Host)
		if err != nil {
			return c, err
		}
		r.cleanups = append(r.cleanups, func() { l.Close() })
		go relay(l, server.Access.Server.Host)
		if err := s.Proxy(linkAddress.Port(), linkAddress.Addr()); err != nil {
			return c, err
		}
	}
	api := server.Access.API()
	nextRelist := func(ctx context.Context, _ *linkServer) error {
		return wait(ctx, time.Until(time.Now().Truncate(relistPeriod).Add(relistPeriod)))
	}
	return linkContender{
		period: relistPeriod, preferred: metalLBHolder(r.servers), nextCheck: nextRelist,
		start: func(ctx context.Context, s *linkServer) error {
			return startSpeaker(ctx, s, speaker, kubeconfig, r.dir)
		},
		drain: func(ctx context.Context, s *linkServer, on bool) error {
			value := "null"
			if on {
				value = `""`
			}
			patch := fmt.Appendf(nil, `{"metadata": {"labels": {"node.kubernetes.io/exclude-from-external-load-balancers": %s}}}`, value)
			return api.Call(ctx, http.MethodPatch, kubeapi.At("/api/v1/nodes").Object(s.Name), patch, nil)
		},
		apiState: func(ctx context.Context, s *linkServer, alive bool) error {
			if err := nextRelist(ctx, s); err != nil {
				return err
			}
			patch := fmt.Appendf(nil, `{"endpoints": [{"addresses": ["%s"], "nodeName": %q, "conditions": {"ready": %t, "serving": %[3]t}}]}`, s.IPv4, s.Name, alive)
			return api.Call(ctx, http.MethodPatch, kubeapi.At("/apis/discovery.k8s.io/v1/namespaces/metallb-system/endpointslices").Object(s.Name), patch, nil)
		},
	}, nil
}

func createMetalLBObjects(ctx context.Context, r *linkRack, kubectl, kubeconfig, manifest string) error {
	all, err := os.ReadFile(manifest)
	if err != nil {
		return err
	}
	// The manifest's webhooks would reject all changes, because its controller is not running.
	definitions := slices.DeleteFunc(strings.Split(string(all), "\n---\n"), func(object string) bool {
		return !strings.Contains(object, "\nkind: CustomResourceDefinition\n") && !strings.Contains(object, "\nkind: Namespace\n")
	})
	objects := fmt.Sprintf(metalLBObjects, linkAddress.Addr())
	for _, s := range r.servers {
		objects += fmt.Sprintf(metalLBServerObjects, s.Name, s.IPv4)
	}
	type step struct {
		stdin string
		args  []string
	}
	status := func(object, value string) step {
		return step{"", []string{"patch", object, "--subresource=status", "--type=merge", "--patch", `{"status": ` + value + "}"}}
	}
	steps := []step{
		{strings.Join(definitions, "\n---\n"), []string{"create", "--filename=-"}},
		{"", []string{"wait", "customresourcedefinitions", "--all", "--for=condition=Established"}},
		{objects, []string{"create", "--filename=-"}},
		status("service/api", fmt.Sprintf(`{"loadBalancer": {"ingress": [{"ip": "%s"}]}}`, linkAddress.Addr())),
	}
	for _, s := range r.servers {
		steps = append(steps, status("pod/"+s.Name, fmt.Sprintf(`{"podIP": "%s"}`, s.IPv4)))
	}
	for _, s := range steps {
		argv := append([]string{kubectl, "--kubeconfig", kubeconfig, "--cache-dir", r.dir, "--namespace=metallb-system"}, s.args...)
		if _, err := machine.OutputOf(ctx, strings.NewReader(s.stdin), argv...); err != nil {
			return err
		}
	}
	return nil
}

func startSpeaker(ctx context.Context, s *linkServer, speaker, kubeconfig, secretDir string) error {
	env := []string{
		"KUBECONFIG=" + kubeconfig, "METALLB_NAMESPACE=metallb-system", "METALLB_NODE_NAME=" + s.Name, "METALLB_POD_NAME=" + s.Name,
		"METALLB_ML_BIND_ADDR=" + s.IPv4.String(), "METALLB_ML_LABELS=app=metallb,component=speaker", "METALLB_ML_SECRET_KEY_PATH=" + secretDir,
	}
	// The speaker reads /sys/class/net, which must show the interfaces of its namespace.
	if err := s.exec(env, "unshare", "--mount", "sh", "-c", `mount -t sysfs sysfs /sys && exec "$@"`, "-", speaker, "--port=9120", "--log-level=info"); err != nil {
		return err
	}
	return machine.Poll(ctx, "the speaker on "+s.Name+" is ready", func() bool {
		_, err := s.Run("", "curl", "--silent", "--fail", "--noproxy", "*", "--max-time", "1", "http://127.0.0.1:17472/readyz")
		return err == nil
	})
}

// metalLBHolder returns the server that MetalLB chooses while all are available.
func metalLBHolder(servers []*linkServer) *linkServer {
	hash := func(s *linkServer) []byte {
		sum := sha256.Sum256([]byte(s.Name + "#" + linkAddress.Addr().String()))
		return sum[:]
	}
	return slices.MinFunc(servers, func(a, b *linkServer) int { return bytes.Compare(hash(a), hash(b)) })
}

// relay forwards connections from a server's namespace to an address in this program's namespace.
func relay(l net.Listener, to string) {
	for {
		from, err := l.Accept()
		if err != nil {
			return
		}
		go func() {
			defer from.Close()
			upstream, err := net.Dial("tcp", to)
			if err != nil {
				return
			}
			go func() {
				defer upstream.Close()
				_, _ = io.Copy(upstream, from)
			}()
			_, _ = io.Copy(from, upstream)
		}()
	}
}
