package cluster

import (
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

// deployed is a workload whose pods have these tolerations.
func deployed(kind, name, tolerations string) string {
	return "apiVersion: apps/v1\nkind: " + kind + "\nmetadata: {name: " + name + ", namespace: kube-system}\n" +
		"spec: {template: {spec: {tolerations: " + tolerations + "}}}\n"
}

// TestCloudProblems: what keeps a cluster with an external cloud provider from
// ever starting a pod. The lines of spec.kubernetes begin with 18.
func TestCloudProblems(t *testing.T) {
	const (
		all  = `[{operator: Exists}]`
		none = `[{key: node-role.kubernetes.io/control-plane, operator: Exists, effect: NoSchedule}]`
	)
	taint := func(rest string) string {
		return "[{key: node.cloudprovider.kubernetes.io/uninitialized, " + rest + "}]"
	}
	files := map[string]string{
		"map.yaml":    configMap,
		"ccm.yaml":    configMap + "---\n" + deployed("Deployment", "ccm", taint(`value: "true", effect: NoSchedule`)),
		"exists.yaml": deployed("DaemonSet", "ccm", taint("operator: Exists")),
		"list.yaml":   "apiVersion: v1\nkind: List\nitems:\n- " + strings.ReplaceAll(strings.TrimSpace(deployed("Deployment", "ccm", all)), "\n", "\n  ") + "\n",
		"kept.yaml":   deployed("Deployment", "ccm", none) + "---\n" + deployed("Deployment", "ccm", taint(`value: "false"`)) + "---\n" + deployed("Deployment", "ccm", taint(`operator: Exists, effect: NoExecute`)),
		"cni.yaml":    deployed("DaemonSet", "cni", all) + "---\n" + deployed("Deployment", "controllers", none),
		"metal.yaml":  deployed("Deployment", "ccm", all) + "# image: quay.io/equinix-oss/cloud-provider-equinix-metal:v3.8.1\n",
	}
	read := func(path string) ([]byte, error) { return []byte(files[path]), nil }
	for _, row := range []struct {
		name, kubernetes, addons string
		want                     []string
	}{
		{"an add-on", "cloudProvider: external\n    cloudController: {addon: ccm}", "[{name: cni, file: cni.yaml, wait: [{rollout: daemonset/cni, namespace: kube-system}]}, {name: ccm, file: ccm.yaml, wait: [{rollout: deployment/ccm, namespace: kube-system}]}]", nil},
		{"tolerates by key", "cloudProvider: external\n    cloudController: {addon: ccm}", "[{name: ccm, file: exists.yaml}]", nil},
		{"in a list", "cloudProvider: external\n    cloudController: {addon: ccm}", "[{name: ccm, file: list.yaml}]", nil},
		{"an add-on that is read on servers", "cloudProvider: external\n    cloudController: {addon: ccm}", "[{name: ccm, file: /usr/share/ccm.yaml}]", nil},
		{"by hand", "cloudProvider: external\n    cloudController: {manual: true}", "[]", nil},
		{"another provider", "cloudProvider: equinixmetal\n    cloudController: {manual: true}", "[]", []string{
			`18:20: spec.kubernetes.cloudProvider: unsupported value "equinixmetal" (allowed: external)`,
		}},
		{"nobody", "cloudProvider: external\n    cloudController: {}", "[{name: ccm, file: ccm.yaml}]", []string{
			"18:20: spec.kubernetes.cloudProvider: no cloud controller manager is configured; every node would keep the taint node.cloudprovider.kubernetes.io/uninitialized, and no pods would start, including CoreDNS (set spec.kubernetes.cloudController: {manual: true} if you install it yourself, or name the add-on that contains it in spec.kubernetes.cloudController.addon, or remove it)",
		}},
		{"both", "cloudProvider: external\n    cloudController: {manual: true, addon: ccm}", "[{name: ccm, file: ccm.yaml}]", []string{
			"19:22: spec.kubernetes.cloudController: addon and manual are mutually exclusive (remove spec.kubernetes.cloudController.manual, or remove spec.kubernetes.cloudController.addon)",
		}},
		{"a manager for nothing", "cloudController: {addon: ccm}", "[{name: ccm, file: ccm.yaml}]", []string{
			"18:22: spec.kubernetes.cloudController: requires cloudProvider: external (remove it, or set cloudProvider: external)",
		}},
		{"no such add-on", "cloudProvider: external\n    cloudController: {addon: ccn}", "[{name: ccm, file: ccm.yaml}]", []string{
			`19:30: spec.kubernetes.cloudController.addon: add-on "ccn" not found in spec.addons (did you mean ccm?)`,
		}},
		{"no add-ons", "cloudProvider: external\n    cloudController: {addon: ccm}", "[]", []string{
			`19:30: spec.kubernetes.cloudController.addon: add-on "ccm" not found in spec.addons (set spec.kubernetes.cloudController: {manual: true} if you install it yourself, or add the add-on to spec.addons)`,
		}},
		{"no pods", "cloudProvider: external\n    cloudController: {addon: ccm}", "[{name: ccm, file: map.yaml}]", []string{
			`19:30: spec.kubernetes.cloudController.addon: no Deployment, DaemonSet or StatefulSet in add-on ccm tolerates node.cloudprovider.kubernetes.io/uninitialized, which taints every node until the cloud controller manager is running (add the toleration {key: node.cloudprovider.kubernetes.io/uninitialized, value: "true", effect: NoSchedule})`,
		}},
		{"kept out", "cloudProvider: external\n    cloudController: {addon: ccm}", "[{name: ccm, file: kept.yaml}]", []string{
			`19:30: spec.kubernetes.cloudController.addon: no Deployment, DaemonSet or StatefulSet in add-on ccm tolerates node.cloudprovider.kubernetes.io/uninitialized, which taints every node until the cloud controller manager is running (add the toleration {key: node.cloudprovider.kubernetes.io/uninitialized, value: "true", effect: NoSchedule})`,
		}},
		{"a wait before it", "cloudProvider: external\n    cloudController: {addon: ccm}", "[{name: cni, file: cni.yaml, wait: [{rollout: daemonset/cni, namespace: kube-system}, {condition: Available, of: deployment/controllers, namespace: kube-system}]}, {name: ccm, file: ccm.yaml}]", []string{
			"23:97: spec.addons[0].wait[1]: this wait would never complete: the pods do not tolerate node.cloudprovider.kubernetes.io/uninitialized, and add-on ccm, which removes the taint, is applied later (remove it, or move ccm before this add-on in the list)",
		}},
		{"a wait after it", "cloudProvider: external\n    cloudController: {addon: ccm}", "[{name: ccm, file: ccm.yaml}, {name: cni, file: cni.yaml, wait: [{rollout: deployment/controllers, namespace: kube-system}]}]", nil},
		{"a service that is gone", "cloudProvider: external\n    cloudController: {addon: ccm}", "[{name: ccm, file: metal.yaml}]", []string{
			"19:30: warning: spec.kubernetes.cloudController.addon: this cloud controller manager uses the Equinix Metal API, which was shut down on 2026-06-30, so it will never remove the taint (remove it; the project is archived)",
		}},
	} {
		t.Run(row.name, func(t *testing.T) {
			file := strings.Replace(good, "  network:", "    "+row.kubernetes+"\n  network:", 1) + "  addons: " + row.addons + "\n"
			c, problems := parseBesideAndFollow(t, []byte(file), Beside{Read: read})
			if diff := cmp.Diff(row.want, render(problems)); diff != "" {
				t.Errorf("problems (-want +got):\n%s", diff)
			}
			if Err(problems) != nil {
				return
			}
			// A server has the add-ons in its own file and must not judge otherwise.
			c.Secret = Secret(strings.Repeat("A", 43) + "=")
			data, err := Marshal(c)
			if err != nil {
				t.Fatal(err)
			}
			if _, problems = ParseServer("cluster.yaml", data); Err(problems) != nil {
				t.Errorf("on a server: %v\n%s", problems, data)
			}
		})
	}
}
