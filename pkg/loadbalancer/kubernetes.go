package loadbalancer

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/mustermetal/muster/pkg/kubeapi"
	"github.com/mustermetal/muster/pkg/services"
)

// Kubernetes is the API server of this control plane, with an administrator's rights.
type Kubernetes struct {
	Open func() (*kubeapi.API, error) // for each call: certificates are renewed
	Now  func() time.Time

	mu    sync.Mutex
	told  map[string]time.Time
	swept time.Time // when expired events were last removed from told
}

// annotationHolders has the UIDs of the Services that use an address, with blanks between.
const annotationHolders = "muster.dev/services"

// Kubernetes' own objects of this kind are those of Service ranges; it leaves others alone.
var (
	managedBy   = map[string]string{"ipaddress.kubernetes.io/managed-by": "muster.dev"}
	claimsPath  = kubeapi.At("/apis/networking.k8s.io/v1/ipaddresses")
	ourClaims   = kubeapi.At("/apis/networking.k8s.io/v1/ipaddresses?labelSelector=ipaddress.kubernetes.io/managed-by%3Dmuster.dev")
	balanced    = kubeapi.At("/api/v1/services?fieldSelector=spec.type%3DLoadBalancer")
	namespaces  = kubeapi.At("/api/v1/namespaces")
	conflicting = []int{http.StatusConflict, http.StatusNotFound}
)

type objectMeta struct {
	Name            string            `json:"name,omitempty"`
	Namespace       string            `json:"namespace,omitempty"`
	ResourceVersion string            `json:"resourceVersion,omitempty"`
	Labels          map[string]string `json:"labels,omitempty"`
	Annotations     map[string]string `json:"annotations,omitempty"`
}

// reference is how objects name a Service.
type reference struct {
	Group     string `json:"group"`
	Resource  string `json:"resource"`
	Namespace string `json:"namespace"`
	Name      string `json:"name"`
}

// ipAddress is networking.k8s.io/v1 IPAddress.
type ipAddress struct {
	APIVersion string     `json:"apiVersion"`
	Kind       string     `json:"kind"`
	Metadata   objectMeta `json:"metadata"`
	Spec       struct {
		ParentRef reference `json:"parentRef"`
	} `json:"spec"`
}

// Claims reads those that muster made.
func (k *Kubernetes) Claims(ctx context.Context) ([]services.Claim, error) {
	api, err := k.Open()
	if err != nil {
		return nil, err
	}
	objects, err := kubeapi.List[ipAddress](ctx, api, ourClaims)
	if err != nil {
		return nil, err
	}
	var claims []services.Claim
	for _, o := range objects {
		address, err := netip.ParseAddr(o.Metadata.Name)
		if err != nil {
			return nil, fmt.Errorf("the name of IPAddress %.80q is not a valid IP address", o.Metadata.Name)
		}
		parent := o.Spec.ParentRef
		claims = append(claims, services.Claim{
			Address: address, Version: o.Metadata.ResourceVersion, Parent: parent.Namespace + "/" + parent.Name,
			Holders: strings.Fields(o.Metadata.Annotations[annotationHolders]),
		})
	}
	return claims, nil
}

// Services reads all of type LoadBalancer.
func (k *Kubernetes) Services(ctx context.Context) ([]services.Service, error) {
	api, err := k.Open()
	if err != nil {
		return nil, err
	}
	return kubeapi.List[services.Service](ctx, api, balanced)
}

// WriteClaim makes a claim, or changes its holders.
func (k *Kubernetes) WriteClaim(ctx context.Context, c services.Claim) (next string, err error) {
	method, at := http.MethodPost, claimsPath
	var sent any
	holders := map[string]string{annotationHolders: strings.Join(c.Holders, " ")}
	if c.Version == "" {
		o := ipAddress{APIVersion: "networking.k8s.io/v1", Kind: "IPAddress", Metadata: objectMeta{Name: c.Address.String(), Labels: managedBy, Annotations: holders}}
		namespace, name, _ := strings.Cut(c.Parent, "/")
		o.Spec.ParentRef = reference{Resource: "services", Namespace: namespace, Name: name}
		sent = o
	} else {
		method, at = http.MethodPatch, claimsPath.Object(c.Address.String())
		sent = map[string]any{"metadata": objectMeta{ResourceVersion: c.Version, Annotations: holders}}
	}
	var written ipAddress
	done, err := k.write(ctx, method, at, sent, &written)
	if err != nil || !done {
		return "", err
	}
	return written.Metadata.ResourceVersion, nil
}

// DeleteClaim deletes the one that was read, and no later one.
func (k *Kubernetes) DeleteClaim(ctx context.Context, c services.Claim) (bool, error) {
	options := map[string]any{"apiVersion": "v1", "kind": "DeleteOptions", "preconditions": map[string]string{"resourceVersion": c.Version}}
	return k.write(ctx, http.MethodDelete, claimsPath.Object(c.Address.String()), options, nil)
}

// WriteStatus writes the addresses of a Service.
func (k *Kubernetes) WriteStatus(ctx context.Context, s *services.Service, addresses []netip.Addr) (bool, error) {
	return k.writeStatus(ctx, s, addresses, services.NodePool{})
}

func (k *Kubernetes) writeStatus(ctx context.Context, s *services.Service, addresses []netip.Addr, pool services.NodePool) (bool, error) {
	type entry struct {
		IP     string `json:"ip"`
		IPMode string `json:"ipMode"`
	}
	ingress := []entry{}
	for _, a := range addresses {
		ingress = append(ingress, entry{a.String(), "VIP"}) // kube-proxy ignores an address with ipMode Proxy
	}
	status := map[string]any{"loadBalancer": map[string]any{"ingress": ingress}}
	if pool != s.NodePool {
		status["conditions"] = s.ConditionsFor(pool, k.Now())
	}
	at := namespaces.Object(s.Namespace).Object("services").Object(s.Name).Object("status")
	return k.write(ctx, http.MethodPatch, at, map[string]any{
		"metadata": objectMeta{ResourceVersion: s.Version},
		"status":   status,
	}, nil)
}

// write sends an object; done is false when what it is based on has changed.
func (k *Kubernetes) write(ctx context.Context, method string, at kubeapi.Path, sent, answer any) (done bool, err error) {
	api, err := k.Open()
	if err != nil {
		return false, err
	}
	body, err := json.Marshal(sent)
	if err != nil {
		return false, err
	}
	err = api.Call(ctx, method, at, body, answer)
	if slices.ContainsFunc(conflicting, func(code int) bool { return kubeapi.HasCode(err, code) }) {
		return false, nil
	}
	return err == nil, err
}

// eventLife is how long an API server keeps events, unless it is told otherwise.
const eventLife = time.Hour

// Tell writes an event on the Service, where `kubectl describe service` shows it. All
// control planes give the same event the same name, so there is one.
func (k *Kubernetes) Tell(ctx context.Context, n services.Note) error {
	words := []string{n.Service.UID, n.Reason, n.Text}
	kind := "Warning"
	if n.Reason == services.AddressAssigned { // each time anew
		kind, words = "Normal", append(words, n.Service.Version)
	}
	sum := sha256.Sum256([]byte(strings.Join(words, "\n")))
	name := n.Service.Name + "." + hex.EncodeToString(sum[:8])
	if !k.due(name) {
		return nil
	}
	now := k.Now().UTC().Format(time.RFC3339)
	_, err := k.write(ctx, http.MethodPost, namespaces.Object(n.Service.Namespace).Object("events"), map[string]any{
		"apiVersion": "v1", "kind": "Event", "type": kind, "reason": n.Reason, "message": n.Text,
		"metadata":       objectMeta{Name: name, Namespace: n.Service.Namespace},
		"involvedObject": map[string]string{"apiVersion": "v1", "kind": "Service", "namespace": n.Service.Namespace, "name": n.Service.Name, "uid": n.Service.UID},
		"source":         map[string]string{"component": services.Writer},
		"firstTimestamp": now, "lastTimestamp": now, "count": 1,
	}, nil)
	// A terminating namespace or a quota would refuse the event again after every change to any Service.
	if err == nil || kubeapi.HasCode(err, http.StatusForbidden) {
		k.mu.Lock()
		k.told[name] = k.Now()
		k.mu.Unlock()
	}
	return err
}

// due says whether an event has to be written: it was not, or Kubernetes has forgotten it.
func (k *Kubernetes) due(name string) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.told == nil {
		k.told = map[string]time.Time{}
	}
	now := k.Now()
	if now.Sub(k.swept) > eventLife {
		maps.DeleteFunc(k.told, func(_ string, at time.Time) bool { return now.Sub(at) > eventLife })
		k.swept = now
	}
	at, told := k.told[name]
	return !told || now.Sub(at) > eventLife
}

// Follow watches Services.
func (k *Kubernetes) Follow(ctx context.Context, changed func([]services.Service), lost func(error)) {
	kubeapi.Follower[services.Service]{Dial: k.Open, Path: balanced, Changed: changed, Lost: lost}.Follow(ctx)
}
