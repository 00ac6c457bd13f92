package servingcerts

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/netip"
	"time"

	"github.com/mustermetal/muster/pkg/kubeapi"
)

var (
	requestsPath        = kubeapi.At("/apis/certificates.k8s.io/v1/certificatesigningrequests")
	servingRequestsPath = kubeapi.At("/apis/certificates.k8s.io/v1/certificatesigningrequests?fieldSelector=spec.signerName%3D" + signer)
	nodesPath           = kubeapi.At("/api/v1/nodes")
	// Events about cluster-scoped objects belong in the default namespace.
	eventsPath = kubeapi.At("/api/v1/namespaces/default/events")
)

// request is a CertificateSigningRequest.
type request struct {
	Metadata struct {
		Name, UID, ResourceVersion string
		CreationTimestamp          time.Time
	}
	Spec struct {
		Request              []byte // PEM
		SignerName, Username string
		Groups, Usages       []string
	}
	Status struct{ Conditions []struct{ Type string } }
}

// kubernetes is the API server. Every write is safe to repeat, and to race with other control planes.
type kubernetes interface {
	// watch reports all requests and then each change, and returns nil after a few minutes.
	watch(ctx context.Context, each func(r request, pending bool)) error
	// approve returns false if the request has changed or no longer exists.
	approve(ctx context.Context, r request) (bool, error)
	// warn records at most one event per request.
	warn(ctx context.Context, r request, message string) error
	// nodeAddresses returns nothing for a node that does not exist.
	nodeAddresses(ctx context.Context, node string) ([]netip.Addr, error)
}

// adminAPI implements kubernetes. It connects for each call, because admin.conf is renewed.
type adminAPI func() (*kubeapi.API, error)

func (open adminAPI) watch(ctx context.Context, each func(request, bool)) error {
	api, err := open()
	if err != nil {
		return err
	}
	return api.Watch(ctx, servingRequestsPath, "", func(e kubeapi.Event) error {
		if e.Type == kubeapi.Bookmark {
			return nil
		}
		var r request
		if err := json.Unmarshal(e.Object, &r); err != nil {
			return fmt.Errorf("decoding a CSR: %w", err)
		}
		each(r, e.Type != kubeapi.Deleted && len(r.Status.Conditions) == 0)
		return nil
	})
}

func (open adminAPI) approve(ctx context.Context, r request) (bool, error) {
	// The resource version ensures that the request is still the one that was checked.
	err := open.call(ctx, http.MethodPatch, requestsPath.Object(r.Metadata.Name).Object("approval"), map[string]any{
		"metadata": map[string]string{"resourceVersion": r.Metadata.ResourceVersion},
		"status": map[string]any{"conditions": []map[string]string{{
			"type": "Approved", "status": "True", "reason": "MusterServing", "message": "muster verified the node's names and addresses",
		}}},
	}, nil)
	if kubeapi.HasCode(err, http.StatusConflict) || kubeapi.HasCode(err, http.StatusNotFound) {
		return false, nil
	}
	return err == nil, err
}

func (open adminAPI) warn(ctx context.Context, r request, message string) error {
	now := time.Now().UTC().Format(time.RFC3339)
	err := open.call(ctx, http.MethodPost, eventsPath, map[string]any{
		"apiVersion": "v1", "kind": "Event", "metadata": map[string]string{"name": "muster-serving." + r.Metadata.UID},
		"involvedObject": map[string]string{
			"apiVersion": "certificates.k8s.io/v1", "kind": "CertificateSigningRequest", "name": r.Metadata.Name, "uid": r.Metadata.UID,
		},
		"type": "Warning", "reason": "ServingCertificateNotApproved", "message": message,
		"source": map[string]string{"component": "muster"}, "firstTimestamp": now, "lastTimestamp": now, "count": 1,
	}, nil)
	if kubeapi.HasCode(err, http.StatusConflict) {
		return nil
	}
	return err
}

func (open adminAPI) nodeAddresses(ctx context.Context, node string) (all []netip.Addr, err error) {
	var object struct {
		Status struct{ Addresses []struct{ Address string } }
	}
	err = open.call(ctx, http.MethodGet, nodesPath.Object(node), nil, &object)
	if kubeapi.HasCode(err, http.StatusNotFound) {
		return nil, nil
	}
	for _, entry := range object.Status.Addresses {
		if a, err := netip.ParseAddr(entry.Address); err == nil {
			all = append(all, a.Unmap())
		}
	}
	return all, err
}

func (open adminAPI) call(ctx context.Context, method string, p kubeapi.Path, in map[string]any, out any) error {
	api, err := open()
	if err != nil {
		return err
	}
	var body []byte
	if in != nil {
		if body, err = json.Marshal(in); err != nil {
			return err
		}
	}
	return api.Call(ctx, method, p, body, out)
}
