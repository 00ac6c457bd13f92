package kubeadm

import (
	"context"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/mustermetal/muster/pkg/kubeapi"
	"github.com/mustermetal/muster/pkg/name"
)

// joinGroup is that of a token for one join. Kubernetes approves whatever node's
// certificate a token of kubeadm's own group asks for; for this group nobody does but
// ApproveJoins, and only that of the node for which the token was made.
const joinGroup = "system:bootstrappers:muster:join"

// annotationNode of a token's Secret is the name of that node.
const annotationNode = "muster.dev/node"

var (
	csrPath         = kubeapi.At("/apis/certificates.k8s.io/v1/certificatesigningrequests")
	clusterBindings = kubeapi.At("/apis/rbac.authorization.k8s.io/v1/clusterrolebindings")
	systemBindings  = kubeapi.At("/apis/rbac.authorization.k8s.io/v1/namespaces/kube-system/rolebindings")
	secretsPath     = kubeapi.At("/api/v1/namespaces/kube-system/secrets")

	kubeletRequests = kubeapi.At("/apis/certificates.k8s.io/v1/certificatesigningrequests?fieldSelector=spec.signerName%3D" + kubeletSigner)
)

// joinRights are the roles that kubeadm init makes for its own group, but for the one by
// which certificates are approved. Each is bound under its own name behind joinPrefix.
// Source: kubeadm 1.36, cmd/kubeadm/app/phases.
var joinRights = []struct {
	at   kubeapi.Path
	role string
}{
	{clusterBindings, "system:node-bootstrapper"},
	{clusterBindings, "kubeadm:get-nodes"},
	{systemBindings, "kube-proxy"},
	{systemBindings, "kubeadm:kubelet-config"},
	{systemBindings, "kubeadm:nodes-kubeadm-config"},
}

const joinPrefix = "muster:join:"

// grantJoins gives joinGroup what kubeadm join needs, once in the life of a cluster:
// the last binding is there when all are.
func (a *API) grantJoins(ctx context.Context) error {
	last := joinRights[len(joinRights)-1]
	err := a.Call(ctx, http.MethodGet, last.at.Object(joinPrefix+last.role), nil, nil)
	if !kubeapi.HasCode(err, http.StatusNotFound) {
		return err
	}
	const group = "rbac.authorization.k8s.io"
	for _, right := range joinRights {
		kind := map[kubeapi.Path]string{clusterBindings: "ClusterRole", systemBindings: "Role"}[right.at]
		body, err := json.Marshal(map[string]any{
			"apiVersion": group + "/v1", "kind": kind + "Binding", "metadata": map[string]string{"name": joinPrefix + right.role},
			"roleRef":  map[string]string{"apiGroup": group, "kind": kind, "name": right.role},
			"subjects": []map[string]string{{"apiGroup": group, "kind": "Group", "name": joinGroup}},
		})
		if err == nil {
			err = a.Call(ctx, http.MethodPost, right.at, body, nil)
		}
		if err != nil && !kubeapi.HasCode(err, http.StatusConflict) {
			return fmt.Errorf("binding role %s for joining servers: %w", right.role, err)
		}
	}
	return nil
}

// kubeletSigner signs what a kubelet shows to API servers.
const kubeletSigner = "kubernetes.io/kube-apiserver-client-kubelet"

// signingRequest is a CertificateSigningRequest. Who asks is written by the API server.
type signingRequest struct {
	Metadata objectMeta `json:"metadata"`
	Spec     struct {
		Request    []byte   `json:"request"` // PEM
		SignerName string   `json:"signerName"`
		Username   string   `json:"username"`
		Groups     []string `json:"groups"`
		Usages     []string `json:"usages"`
	} `json:"spec"`
	Status struct {
		Conditions []struct{} `json:"conditions"`
	} `json:"status"`
}

// token is the id of the token that a server asks with for its first certificate, ""
// for requests that are not for ApproveJoins to answer.
func (r signingRequest) token() string {
	id, ok := strings.CutPrefix(r.Spec.Username, "system:bootstrap:")
	if !ok || len(r.Status.Conditions) > 0 || r.Spec.SignerName != kubeletSigner || !slices.Contains(r.Spec.Groups, joinGroup) {
		return ""
	}
	return id
}

// isFor says why a request is not that of a node's kubelet, or nil.
func (r signingRequest) isFor(node name.Node) error {
	block, _ := pem.Decode(r.Spec.Request)
	if block == nil {
		return errors.New("the request is not PEM-encoded")
	}
	asked, err := x509.ParseCertificateRequest(block.Bytes)
	if err != nil {
		return fmt.Errorf("parsing the request: %w", err)
	}
	subject := asked.Subject
	switch {
	case node.IsZero():
		return errors.New("the bootstrap token is not bound to a node")
	case subject.CommonName != "system:node:"+node.String():
		return fmt.Errorf("the bootstrap token is for node %s, but the request is for %q", node, subject.CommonName)
	case !slices.Equal(subject.Organization, []string{"system:nodes"}) || len(asked.DNSNames)+len(asked.EmailAddresses)+len(asked.IPAddresses)+len(asked.URIs) > 0:
		return errors.New("the request has SANs, or an organisation other than system:nodes")
	case slices.ContainsFunc(r.Spec.Usages, func(u string) bool {
		return !slices.Contains([]string{"key encipherment", "digital signature", "client auth"}, u)
	}):
		return fmt.Errorf("key usages %q are not allowed", r.Spec.Usages)
	}
	return nil
}

// answer approves a request, or denies it with the reason, unless another control plane
// was faster.
func (a *API) answer(ctx context.Context, r signingRequest) error {
	id := r.token()
	if id == "" {
		return nil
	}
	var secret struct {
		Metadata objectMeta `json:"metadata"`
	}
	err := a.Call(ctx, http.MethodGet, secretsPath.Object(tokenSecret+id), nil, &secret)
	if kubeapi.HasCode(err, http.StatusNotFound) {
		return nil // it has expired, and whoever had it asks for another
	}
	if err != nil {
		return fmt.Errorf("reading the bootstrap token for CSR %s: %w", r.Metadata.Name, err)
	}
	node, _ := name.ParseNode(secret.Metadata.Annotations[annotationNode]) // none matches nothing
	condition := map[string]string{"type": "Approved", "status": "True", "reason": "MusterJoin", "message": "muster approved the join of node " + node.String()}
	if err := r.isFor(node); err != nil {
		condition["type"], condition["message"] = "Denied", "muster: "+err.Error()
	}
	body, err := json.Marshal(map[string]any{
		"metadata": map[string]string{"resourceVersion": r.Metadata.ResourceVersion},
		"status":   map[string]any{"conditions": []any{condition}},
	})
	if err != nil {
		return err
	}
	err = a.Call(ctx, http.MethodPatch, csrPath.Object(r.Metadata.Name).Object("approval"), body, nil)
	if err != nil && !kubeapi.HasCode(err, http.StatusConflict) && !kubeapi.HasCode(err, http.StatusNotFound) {
		return fmt.Errorf("updating the approval of kubelet CSR %s: %w", r.Metadata.Name, err)
	}
	return nil
}

// approveJoins answers the requests that are there, and those that come, until the API
// server ends the watch.
func (a *API) approveJoins(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var failed error
	err := a.Watch(ctx, kubeletRequests, "", func(e kubeapi.Event) error {
		if e.Type != kubeapi.Added && e.Type != kubeapi.Modified {
			return nil
		}
		var r signingRequest
		if err := json.Unmarshal(e.Object, &r); err != nil {
			return err
		}
		if err := a.answer(ctx, r); err != nil && failed == nil {
			// The next watch begins with it again; those behind it do not wait for that.
			failed = err
			time.AfterFunc(time.Second, cancel)
		}
		return nil
	})
	if failed != nil {
		return failed
	}
	if err != nil {
		return fmt.Errorf("watching kubelet CSRs: %w", err)
	}
	return nil
}

// ApproveJoins lets the kubelets of joining servers have their certificates, whichever
// control plane gave them their tokens. It returns after some minutes, to be called
// again.
func (k *Kubeadm) ApproveJoins(ctx context.Context) error {
	api, err := k.admin()
	if err != nil {
		return err
	}
	if err := api.grantJoins(ctx); err != nil {
		return err
	}
	return api.approveJoins(ctx)
}
