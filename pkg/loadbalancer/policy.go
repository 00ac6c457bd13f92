package loadbalancer

import (
	"context"
	"fmt"
	"net/http"
	"strings"

	"github.com/mustermetal/muster/pkg/kubeapi"
	"github.com/mustermetal/muster/pkg/services"
)

const policyName = "muster-node-addresses"

var (
	policies = kubeapi.At("/apis/admissionregistration.k8s.io/v1/validatingadmissionpolicies")
	bindings = kubeapi.At("/apis/admissionregistration.k8s.io/v1/validatingadmissionpolicybindings")
)

// protect makes the API server reject a reserved port that is added to a Service at the nodes' addresses.
// Withdrawing the addresses afterwards is not enough: kube-proxy redirects the port at once, and with the
// API server's port, muster could no longer connect to withdraw them.
func (k *Kubernetes) protect(ctx context.Context, reserved []services.Reserved) error {
	var tests []string
	for _, r := range reserved {
		test := fmt.Sprintf("p.port >= %d && p.port <= %d", r.First, r.Last)
		if r.Protocol != "" {
			test += fmt.Sprintf(" && p.protocol == %q", r.Protocol)
		}
		tests = append(tests, test)
	}
	type fields = map[string]any
	policy := fields{
		"failurePolicy": "Fail",
		"matchConstraints": fields{"resourceRules": []fields{{
			"apiGroups": []string{""}, "apiVersions": []string{"v1"}, "resources": []string{"services"}, "operations": []string{"UPDATE"},
		}}},
		"matchConditions": []fields{{
			"name": "uses-node-addresses",
			"expression": fmt.Sprintf(`object.spec.type == "LoadBalancer" && oldObject.?status.?loadBalancer.?ingress.orValue([]).size() > 0 && `+
				`oldObject.?status.?conditions.orValue([]).exists(c, c.type == %q)`, services.ConditionNodeAddresses),
		}},
		"variables": []fields{{
			"name": "refused",
			"expression": "object.spec.?ports.orValue([]).filter(p, (" + strings.Join(tests, " || ") + ") && " +
				"!oldObject.spec.ports.exists(o, o.port == p.port && o.protocol == p.protocol))",
		}},
		"validations": []fields{{
			"expression": "variables.refused.size() == 0",
			"messageExpression": `"port " + string(variables.refused[0].port) + " is reserved on the nodes, whose addresses this Service uses; ` +
				`use another port, or move the Service to a pool with its own addresses first"`,
		}},
	}
	if err := k.ensure(ctx, policies, "ValidatingAdmissionPolicy", policy); err != nil {
		return err
	}
	return k.ensure(ctx, bindings, "ValidatingAdmissionPolicyBinding", fields{"policyName": policyName, "validationActions": []string{"Deny"}})
}

// ensure updates or creates an object. If another control plane creates it first, that is as good.
func (k *Kubernetes) ensure(ctx context.Context, collection kubeapi.Path, kind string, spec map[string]any) error {
	o := map[string]any{"apiVersion": "admissionregistration.k8s.io/v1", "kind": kind, "metadata": objectMeta{Name: policyName}, "spec": spec}
	done, err := k.write(ctx, http.MethodPatch, collection.Object(policyName), o, nil)
	if err == nil && !done {
		_, err = k.write(ctx, http.MethodPost, collection, o, nil)
	}
	if err != nil {
		return fmt.Errorf("writing %s %s, which protects the nodes' ports: %w", kind, policyName, err)
	}
	return nil
}
