package cluster

import (
	"fmt"
	"maps"
	"net/netip"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// oldestPatch is the first release of each minor version (1.34, …) whose `kubeadm
// init` talks to the API server of its own server only. Before, it went through
// the endpoint, and the Elastic IP is nowhere until that API server is healthy.
// Source: kubernetes/kubernetes#138449 and its backports.
var oldestPatch = map[int]int{34: 10, 35: 8, 36: 1, 37: 0}

// AcceptedVersions lists the versions of oldestPatch for people.
const AcceptedVersions = "v1.34.10+, v1.35.8+, v1.36.1+, v1.37.0+"

var release = regexp.MustCompile(`^v1\.(\d{1,3})\.(\d{1,3})$`)

func (v *validator) kubernetes() {
	const at = "spec.kubernetes"
	k := v.Spec.Kubernetes
	if message, hint := wrongVersion(k.Version); k.Version != "" && message != "" {
		v.errorf(at+".version", hint, "%s", message)
	}
	for l := range strings.SplitSeq(k.DNSDomain, ".") {
		if !label.MatchString(l) {
			v.errorf(at+".dnsDomain", use(nearDomain(k.DNSDomain), "for example cluster.local"), "%q is not a valid domain name", abbreviate(k.DNSDomain))
			break
		}
	}
	v.families(at+".podSubnets", k.PodSubnets)
	v.families(at+".serviceSubnets", k.ServiceSubnets)
	if pods, services := familiesOf(k.PodSubnets), familiesOf(k.ServiceSubnets); pods != "" && services != "" && pods != services {
		families := k.Families()
		if v.given(at + ".podSubnets") {
			families = Kubernetes{ServiceSubnets: k.PodSubnets}.Families()
		}
		v.errorf(at+".serviceSubnets", v.rangesFor(families[:min(len(families), 2)]...)+"; both lists must have the same address families in the same order", "address families do not match: serviceSubnets has %s, but podSubnets has %s", services, pods)
	}
	if v.nodePrefixLength() {
		for i, p := range k.PodSubnets {
			v.podCapacity(index(at+".podSubnets", i), p)
		}
	}
	for i, p := range k.ServiceSubnets {
		v.serviceSize(index(at+".serviceSubnets", i), p)
	}
}

// wrongVersion says why a version of Kubernetes is not accepted, and what is; "" for
// one that is.
func wrongVersion(version string) (message, hint string) {
	m := release.FindStringSubmatch(version)
	if m == nil {
		return fmt.Sprintf("%q is not a valid version", abbreviate(version)), supportedVersion(version)
	}
	minor, _ := strconv.Atoi(m[1]) // at most three digits
	patch, _ := strconv.Atoi(m[2])
	if oldest, known := oldestPatch[minor]; !known {
		return version + " is not supported by this release of muster", supportedVersion(version)
	} else if patch < oldest {
		return version + " is too old: in this version, kubeadm init waits for the endpoint, which is unreachable until init completes", fmt.Sprintf("use v1.%d.%d or a later patch release", minor, oldest)
	}
	return "", ""
}

// supportedVersion is the hint with the supported version that is closest to the text.
func supportedVersion(text string) string {
	minor, patch := 36, 3
	if m := release.FindStringSubmatch(nearVersion(text)); m != nil {
		minors := slices.Sorted(maps.Keys(oldestPatch))
		written, _ := strconv.Atoi(m[1])
		if minor, patch = min(max(written, minors[0]), minors[len(minors)-1]), 0; minor == written {
			patch, _ = strconv.Atoi(m[2])
		}
	}
	return fmt.Sprintf("use v1.%d.%d; supported: %s", minor, max(patch, oldestPatch[minor]), AcceptedVersions)
}

// families checks that a list has at most one range of each address family, and
// that each is a range.
func (v *validator) families(path string, list []netip.Prefix) {
	first := map[bool]int{}
	for i, p := range list {
		if !p.IsValid() {
			continue // refused already
		}
		if p != p.Masked() {
			v.errorf(index(path, i), "use "+p.Masked().String(), "%s has host bits set", p)
		}
		if j, twice := first[p.Addr().Is4()]; twice {
			v.errorf(index(path, i), "remove it", "is a second range of the same family as %s; Kubernetes allows only one range per address family", list[j])
		} else {
			first[p.Addr().Is4()] = i
		}
	}
}

// familiesOf names the address families of a list in order, "" when the list has
// other problems.
func familiesOf(list []netip.Prefix) string {
	var families []int
	for i, p := range list {
		if !p.IsValid() || i > 0 && p.Addr().Is4() == list[0].Addr().Is4() {
			return ""
		}
		families = append(families, familyOf(p.Addr()))
	}
	return familyNames(families)
}

// podCapacity checks that every expected server gets its share of the pod range.
// The controller-manager refuses to start when the range is more than 16 bits wider
// than a share (2^16 nodes).
func (v *validator) podCapacity(path string, p netip.Prefix) {
	if !p.IsValid() {
		return
	}
	share := v.Spec.Kubernetes.NodeMask(p)
	n := min(v.Spec.Servers.Expect, 1000) // more is an error of its own
	room := nodeCapacity(p, share)
	need := share
	for need > 0 && 1<<(share-need) < n {
		need--
	}
	at, explicit := nodePrefixPath(familyOf(p.Addr())), v.Spec.Kubernetes.NodePrefixLength.For(p) != 0
	switch limits, longer := nodePrefixLimits[familyOf(p.Addr())], p.Bits()+share-need; {
	case explicit && p.Bits() < share-nodeBits && p.Bits()+nodeBits >= limits[0]:
		v.errorf(at, fmt.Sprintf("use %d, or a smaller range in podSubnets", p.Bits()+nodeBits), "/%d divides %s into more than the 65,536 node subnets that kube-controller-manager supports", share, p)
	case explicit && room < n && longer <= limits[1] && v.fine("spec.servers.expect"):
		v.errorf(at, fmt.Sprintf("use %d, or a larger range in podSubnets", longer), "with a /%d for each node, %s has room for %s, but %s expected", share, p, count(room, "node"), are(n, "server"))
	case p.Bits() < share-nodeBits:
		v.errorf(path, resized(p, share-nodeBits)+" or a smaller range", "%s is too large: kube-controller-manager supports at most 65,536 node subnets of size /%d", p, share)
	case room < n && v.fine("spec.servers.expect"):
		v.errorf(path, fmt.Sprintf("%s or a larger range; each node is allocated a /%d", resized(p, need), share), "%s has room for %s, but %s expected", p, count(room, "node"), are(n, "server"))
	}
}

// count says a number with its noun.
func count(n int, noun string) string {
	switch n {
	case 0:
		return "no " + noun + "s"
	case 1:
		return "1 " + noun
	}
	return fmt.Sprintf("%d %ss", n, noun)
}

// are is count with the verb after it.
func are(n int, noun string) string {
	if n == 1 {
		return count(n, noun) + " is"
	}
	return count(n, noun) + " are"
}

// serviceSize checks the limits of kube-apiserver (at most 20 bits of addresses) and
// of kubeadm (the DNS Service takes the tenth address).
func (v *validator) serviceSize(path string, p netip.Prefix) {
	if !p.IsValid() {
		return
	}
	bits := p.Addr().BitLen()
	if p.Bits() < bits-20 {
		v.errorf(path, resized(p, bits-20)+" or a smaller range", "%s is too large: kube-apiserver supports at most 2^20 Service addresses", p)
	} else if p.Bits() > bits-4 {
		v.errorf(path, resized(p, bits-4)+" or a larger range", "%s is too small: the DNS Service uses the tenth address", p)
	}
}

// unchecked is the hint beside what is passed on.
const unchecked = "errors are only detected when servers boot"

// passedOn warns of everything that reaches kubeadm, kubelet or containerd
// without a check.
func (v *validator) passedOn() {
	const at = "spec.kubernetes."
	k := v.Spec.Kubernetes
	for _, m := range []struct {
		key, kind string
		values    map[string]any
	}{{"kubelet", "KubeletConfiguration", k.Kubelet}, {"kubeProxy", "KubeProxyConfiguration", k.KubeProxy}} {
		for _, key := range sortedKeys(m.values) {
			if key == "apiVersion" || key == "kind" {
				v.errorf(at+m.key+"."+key, "remove it", "is set by muster")
				continue
			}
			if _, isBool := m.values[key].(bool); isBool && m.key == "kubelet" && key == "serverTLSBootstrap" {
				continue // the agent approves the kubelets' requests
			}
			v.warnf(at+m.key+"."+key, unchecked, "is passed to %s without validation", m.kind)
		}
	}
	for i, check := range k.IgnorePreflightErrors {
		v.warnf(index(at+"ignorePreflightErrors", i), "fix the underlying problem instead, if possible", "kubeadm will ignore failures of the preflight check %q", abbreviate(check))
	}
	for i, phase := range k.SkipPhases {
		v.warnf(index(at+"skipPhases", i), "you must provide the resources that this phase creates", "kubeadm init will skip the phase %q", abbreviate(phase))
	}
	v.containerd()
}
