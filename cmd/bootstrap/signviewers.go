package main

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"

	"github.com/mustermetal/muster/cmd/internal/credential"
	"github.com/mustermetal/muster/pkg/kubeapi"
)

// grantViewers binds read-only users to Kubernetes' view role, and to a role for the cluster-wide
// resources that view omits. It leaves existing objects alone, so administrators can edit them.
func grantViewers(ctx context.Context, api *kubeapi.API) error {
	type object = map[string]any
	const clusterView = "muster:view-cluster"
	read := func(group string, resources ...string) object {
		return object{"apiGroups": []string{group}, "resources": resources, "verbs": []string{"get", "list", "watch"}}
	}
	bind := func(role string) object {
		return object{"roleRef": object{"kind": "ClusterRole", "name": role}, "subjects": []object{{"kind": "Group", "name": credential.Viewers}}}
	}
	roles, bindings := kubeapi.At("/apis/rbac.authorization.k8s.io/v1/clusterroles"), kubeapi.At("/apis/rbac.authorization.k8s.io/v1/clusterrolebindings")
	for _, o := range []struct {
		collection kubeapi.Path
		name       string
		body       object
	}{
		{roles, clusterView, object{"rules": []object{
			read("", "nodes", "persistentvolumes"), // not nodes/proxy, which can run commands in pods
			read("apiextensions.k8s.io", "customresourcedefinitions"),
			read("networking.k8s.io", "ingressclasses"),
			read("scheduling.k8s.io", "priorityclasses"),
			read("storage.k8s.io", "storageclasses"),
		}}},
		{bindings, clusterView, bind(clusterView)},
		{bindings, "muster:view", bind("view")},
	} {
		o.body["metadata"] = object{"name": o.name}
		body, err := json.Marshal(o.body)
		if err == nil {
			err = api.Call(ctx, http.MethodPost, o.collection, body, nil)
		}
		if err != nil && !kubeapi.HasCode(err, http.StatusConflict) {
			return fmt.Errorf("%s: %w", o.name, err)
		}
	}
	return nil
}
