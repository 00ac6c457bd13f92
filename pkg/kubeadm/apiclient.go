package kubeadm

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"net/http"
	"net/netip"
	"time"

	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/kubeapi"
	"github.com/mustermetal/muster/pkg/name"
	"github.com/mustermetal/muster/pkg/plan"
)

// API speaks to one API server, as far as the boot and the upkeep of nodes need.
type API struct{ *kubeapi.API }

// NewAPI is an anonymous client of the API server at an address, whose
// certificate a CA of caPEM must have signed. It may ask for health only.
func NewAPI(at netip.AddrPort, caPEM []byte) (*API, error) {
	api, err := kubeapi.New(at, caPEM)
	return &API{api}, err
}

var (
	nodesPath = kubeapi.At("/api/v1/nodes")
	podsPath  = kubeapi.At("/api/v1/pods")
)

// nodePath is the path of a node.
func nodePath(node string) kubeapi.Path {
	n, err := name.ParseNode(node)
	if err != nil {
		return kubeapi.Path{}
	}
	return nodesPath.Object(n.String())
}

// Node is a server as Kubernetes sees it.
type Node struct {
	Name         string
	Ready        bool
	Reason       string // why it is not ready, as its kubelet says
	InternalIP   netip.Addr
	ControlPlane bool
	Cordoned     bool   // takes no new pods, by somebody's order
	Version      string // of its kubelet, as that said last
}

type nodeObject struct {
	Metadata struct {
		Name   string            `json:"name"`
		Labels map[string]string `json:"labels"`
	} `json:"metadata"`
	Spec struct {
		Unschedulable bool `json:"unschedulable"`
	} `json:"spec"`
	Status struct {
		Conditions []struct{ Type, Status, Message string } `json:"conditions"`
		Addresses  []struct{ Type, Address string }         `json:"addresses"`
		NodeInfo   struct {
			KubeletVersion string `json:"kubeletVersion"`
		} `json:"nodeInfo"`
	} `json:"status"`
}

func (o nodeObject) node() Node {
	n := Node{Name: o.Metadata.Name, Cordoned: o.Spec.Unschedulable, Version: o.Status.NodeInfo.KubeletVersion, Reason: "the kubelet has not posted node status yet"}
	_, n.ControlPlane = o.Metadata.Labels["node-role.kubernetes.io/control-plane"]
	for _, c := range o.Status.Conditions {
		if c.Type == "Ready" {
			n.Ready, n.Reason = c.Status == "True", c.Message
		}
	}
	if n.Ready {
		n.Reason = ""
	}
	for _, x := range o.Status.Addresses {
		if addr, err := netip.ParseAddr(x.Address); err == nil && x.Type == "InternalIP" && !n.InternalIP.IsValid() {
			n.InternalIP = addr
		}
	}
	return n
}

// Nodes lists the nodes in the order of their names.
func (a *API) Nodes(ctx context.Context) ([]Node, error) {
	objects, err := kubeapi.List[nodeObject](ctx, a.API, nodesPath)
	if err != nil {
		return nil, fmt.Errorf("listing nodes: %w", err)
	}
	nodes := make([]Node, 0, len(objects))
	for _, o := range objects {
		nodes = append(nodes, o.node())
	}
	return nodes, nil
}

// Node reads one node; a kubelet's rights suffice for its own. found is false
// when there is none of the name.
func (a *API) Node(ctx context.Context, name string) (n Node, found bool, err error) {
	var o nodeObject
	err = a.Call(ctx, "GET", nodePath(name), nil, &o)
	if kubeapi.HasCode(err, http.StatusNotFound) {
		return Node{}, false, nil
	}
	if err != nil {
		return Node{}, false, fmt.Errorf("%w %s: %w", plan.ErrNodeRequest, name, err)
	}
	return o.node(), true, nil
}

// tokenSecret begins the name of a token's Secret, and its id ends it.
const tokenSecret = "bootstrap-token-"

// CreateBootstrapToken makes a token that lets its holder become one node until ttl has
// passed. The API server removes it then.
func (a *API) CreateBootstrapToken(ctx context.Context, node name.Node, ttl time.Duration) (cluster.Secret, error) {
	if err := a.grantJoins(ctx); err != nil {
		return "", err
	}
	token, err := NewToken(rand.Reader)
	if err != nil {
		return "", err
	}
	id, secret := token.Reveal()[:6], token.Reveal()[7:]
	// Fields: Kubernetes documentation, "Authenticating with Bootstrap Tokens".
	object := map[string]any{
		"apiVersion": "v1", "kind": "Secret", "type": "bootstrap.kubernetes.io/token",
		"metadata": objectMeta{Name: tokenSecret + id, Namespace: "kube-system", Annotations: map[string]string{annotationNode: node.String()}},
		"stringData": map[string]string{
			"token-id": id, "token-secret": secret, "description": "muster: join token for " + node.String(),
			"expiration":              time.Now().Add(ttl).UTC().Format(time.RFC3339),
			"usage-bootstrap-signing": "true", "usage-bootstrap-authentication": "true",
			"auth-extra-groups": joinGroup,
		},
	}
	body, err := json.Marshal(object)
	if err != nil {
		return "", fmt.Errorf("creating a bootstrap token: %w", err)
	}
	if err := a.Call(ctx, "POST", secretsPath, body, nil); err != nil {
		return "", fmt.Errorf("creating a bootstrap token: %w", err)
	}
	return token, nil
}
