package cluster

// Components returns the settings that a reconfiguration rolls out: those of the control plane, the
// kubelet and kube-proxy.
func (k Kubernetes) Components() Kubernetes { return Kubernetes{}.WithComponents(k) }

// WithComponents returns k with the Components of another.
func (k Kubernetes) WithComponents(of Kubernetes) Kubernetes {
	k.APIServer, k.ControllerManager, k.Scheduler, k.Etcd = of.APIServer, of.ControllerManager, of.Scheduler, of.Etcd
	k.ImageRepository, k.FeatureGates, k.Audit, k.OIDC = of.ImageRepository, of.FeatureGates, of.Audit, of.OIDC
	k.Kubelet, k.KubeProxy = of.Kubelet, of.KubeProxy
	return k
}

// configurationRevision rejects the key in a file that is not a spec revision.
func (v *validator) configurationRevision(revision bool) {
	if _, present := v.values["configurationRevision"]; present && !revision {
		v.errorf("configurationRevision", "remove it; `bootstrap apply` sets it in the spec revision", "must not be set in the cluster file")
	}
}
