package cluster

import (
	"slices"
	"strings"

	"gopkg.in/yaml.v3"
)

// CloudExternal is the one value of Kubernetes.CloudProvider.
const CloudExternal = "external"

// CloudController specifies how the cloud controller manager required by `cloudProvider: external`
// is installed. Exactly one field must be set.
type CloudController struct {
	// Addon is the name of the add-on that contains the cloud controller manager.
	Addon string `yaml:"addon,omitempty" example:"ccm"`
	// Manual indicates that you install the cloud controller manager yourself once the API server
	// is available.
	Manual bool `yaml:"manual,omitempty"`
}

// uninitialized is the taint (NoSchedule, value true) that a kubelet with
// --cloud-provider=external puts on its new node and only a cloud controller manager
// takes away. Source: k8s.io/cloud-provider/api, TaintExternalCloudProvider.
const uninitialized = "node.cloudprovider.kubernetes.io/uninitialized"

// cloud checks that somebody takes the taint away, and that nothing that muster
// waits for before that is kept out by it. The add-ons' files are read by now.
func (v *validator) cloud() {
	const provider, controller = "spec.kubernetes.cloudProvider", "spec.kubernetes.cloudController"
	given := v.Spec.Kubernetes.CloudController
	switch {
	case v.Spec.Kubernetes.CloudProvider == "":
		if given != (CloudController{}) && v.fine(provider) {
			v.errorf(controller, "remove it, or set cloudProvider: external", "requires cloudProvider: external")
		}
	case given.Addon != "" && given.Manual:
		v.errorf(controller, keepOne(controller, []string{"addon", "manual"}), "addon and manual are mutually exclusive")
	case given.Manual:
	case given.Addon == "":
		if v.fine(controller, controller+".addon", controller+".manual") {
			v.errorf(provider, "set "+controller+": {manual: true} if you install it yourself, or name the add-on that contains it in "+controller+".addon, or remove it",
				"no cloud controller manager is configured; every node would keep the taint %s, and no pods would start, including CoreDNS", uninitialized)
		}
	default:
		v.cloudAddon(controller+".addon", given.Addon)
	}
}

// cloudAddon checks the add-on that has the manager and those that come before it.
func (v *validator) cloudAddon(p, name string) {
	var names []string
	for _, a := range v.Spec.Addons {
		names = append(names, a.Name)
	}
	at := slices.Index(names, name)
	if at < 0 {
		hint := "set " + parent(p) + ": {manual: true} if you install it yourself, or add the add-on to spec.addons"
		if near := nearest(name, names); near != "" {
			hint = "did you mean " + near + "?"
		}
		v.errorf(p, hint, "add-on %q not found in spec.addons", abbreviate(name))
		return
	}
	if own := v.Spec.Addons[at]; own.Inline != "" {
		if strings.Contains(own.Inline, "cloud-provider-equinix-metal") {
			v.warnf(p, "remove it; the project is archived", "this cloud controller manager uses the Equinix Metal API, which was shut down on 2026-06-30, so it will never remove the taint")
		}
		if !slices.ContainsFunc(workloads(own.Inline), workload.starts) {
			v.errorf(p, "add the toleration {key: "+uninitialized+", value: \"true\", effect: NoSchedule}",
				"no Deployment, DaemonSet or StatefulSet in add-on %s tolerates %s, which taints every node until the cloud controller manager is running", name, uninitialized)
		}
	}
	kept := map[string]bool{} // what the taint keeps out, as a wait names it
	for _, a := range v.Spec.Addons[:at+1] {
		for _, w := range workloads(a.Inline) {
			if !w.starts() {
				kept[w.ref()] = true
			}
		}
	}
	for i, a := range v.Spec.Addons[:at+1] {
		for j, w := range a.Wait {
			if !kept[w.Namespace+" "+w.Rollout] && !kept[w.Namespace+" "+w.Of] {
				continue
			}
			v.errorf(index(index("spec.addons", i)+".wait", j), "remove it, or move "+name+" before this add-on in the list",
				"this wait would never complete: the pods do not tolerate %s, and add-on %s, which removes the taint, is applied later", uninitialized, name)
		}
	}
}

// workload is the part of a Deployment, DaemonSet or StatefulSet that says on
// which nodes its pods start.
type workload struct {
	Kind     string
	Metadata struct{ Name, Namespace string }
	Spec     struct {
		Template struct {
			Spec struct {
				Tolerations []struct{ Key, Operator, Value, Effect string }
			}
		}
	}
}

// ref names it with its namespace, as a wait does.
func (w workload) ref() string {
	return w.Metadata.Namespace + " " + strings.ToLower(w.Kind) + "/" + w.Metadata.Name
}

// starts says that the taint does not keep the pods out.
func (w workload) starts() bool {
	for _, t := range w.Spec.Template.Spec.Tolerations {
		key := t.Key == uninitialized || t.Key == "" && t.Operator == "Exists"
		value := t.Operator == "Exists" || t.Value == "true"
		if key && value && (t.Effect == "" || t.Effect == "NoSchedule") {
			return true
		}
	}
	return false
}

// workloads are those of manifests that were found to be Kubernetes objects; what
// is spelt so that its pods cannot be read is left out.
func workloads(text string) []workload {
	var found []workload
	for dec := yaml.NewDecoder(strings.NewReader(text)); ; {
		var doc yaml.Node
		if dec.Decode(&doc) != nil { // its end; what is no YAML was said already
			return found
		}
		prune(&doc, "items", "kind", "metadata", "name", "namespace", "spec", "template", "tolerations", "key", "operator", "value", "effect")
		var list struct{ Items []yaml.Node }
		objects := []yaml.Node{doc}
		if doc.Decode(&list) == nil && len(list.Items) > 0 {
			objects = list.Items
		}
		for _, o := range objects {
			var kind struct{ Kind string }
			var w workload
			if o.Decode(&kind) == nil && slices.Contains([]string{"Deployment", "DaemonSet", "StatefulSet"}, kind.Kind) && o.Decode(&w) == nil {
				found = append(found, w)
			}
		}
	}
}
