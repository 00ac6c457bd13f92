package cluster

import "slices"

// consistency checks that the parts of an operator's file work together. It needs values that are
// valid by themselves. It skips stored files, which earlier releases accepted and which may
// describe only one server.
func (v *validator) consistency() {
	if v.stored || Err(v.problems) != nil {
		return
	}
	known := v.knownServers()
	v.serverCount(known)
	v.discoveryReach(known)
	v.endpointHost(known)
	v.eligibleServers(known)
	v.knownElectors(known)
	v.nodeRuleTargets(known)
	v.publicAddresses(known)
	v.hostAddresses(known)
	v.announcedHosts()
	v.linkAddresses(known)
	v.unroutedAddresses(known)
	v.serviceNames()
	v.podsPerNode()
	v.componentArgs()
	v.kubeletSettings()
	v.kubeProxySettings()
	v.issuer("spec.kubernetes.oidc.issuer", v.Spec.Kubernetes.OIDC.Issuer)
	v.s3Region()
	v.mirrorEntries()

	// A specific problem replaces the general warning that a value is not validated.
	specific := map[string]bool{}
	for _, p := range v.problems {
		if p.Hint != unchecked {
			specific[p.Path], specific[parent(p.Path)] = true, true
		}
	}
	v.problems = slices.DeleteFunc(v.problems, func(p Problem) bool { return p.Hint == unchecked && specific[p.Path] })
}

// failf reports a value that cannot work. It is only a warning for a cluster that has formed,
// which must still be able to apply its file.
func (v *validator) failf(path, hint, format string, args ...any) {
	if v.formed {
		v.warnf(path, hint, format, args...)
		return
	}
	v.errorf(path, hint, format, args...)
}
