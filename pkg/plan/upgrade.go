package plan

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/mustermetal/muster/pkg/cluster"
)

// Upgrade is an order to run another version of Kubernetes, or that which runs already.
type Upgrade struct {
	Version string
	// Pins are kubeadm, kubectl and kubelet of that version, and the archives of images
	// that came with the order.
	Pins []cluster.Pin
}

// UpgradeOf is what a spec orders: the version that it names, if the pins of its programs
// came with it. Without them the version is a note, as agents of earlier releases wrote it,
// and changes nothing.
func UpgradeOf(c cluster.Cluster) (Upgrade, bool) {
	version := c.Spec.Kubernetes.Version
	pins := c.ProgramsOf(version)
	return Upgrade{Version: version, Pins: pins}, len(pins) > 0
}

// Version is a release of Kubernetes.
type Version struct{ Major, Minor, Patch int }

// ParseVersion reads v1.36.8, and what builds append to it.
func ParseVersion(text string) (v Version, ok bool) {
	_, err := fmt.Sscanf(text, "v%d.%d.%d", &v.Major, &v.Minor, &v.Patch)
	return v, err == nil
}

// Compare is below 0 for an earlier release than o.
func (v Version) Compare(o Version) int {
	return cmp.Or(v.Major-o.Major, v.Minor-o.Minor, v.Patch-o.Patch)
}

// KubeletSkew is how many minor versions a kubelet may be behind the API server
// (Kubernetes documentation, "Version Skew Policy").
const KubeletSkew = 3

// UpgradeProblem says why a cluster cannot go from one version of Kubernetes to another, ""
// when it can. kubeadm goes up by one minor version at a time. A minor version back, etcd and
// the objects in it may be of a form that the former one does not read.
func UpgradeProblem(from, to string) string {
	was, known := ParseVersion(from)
	is, right := ParseVersion(to)
	switch {
	case !known || !right || was.Major != is.Major || is.Minor-was.Minor == 0 || is.Minor-was.Minor == 1:
		return ""
	case is.Compare(was) < 0:
		return fmt.Sprintf("the cluster runs Kubernetes %s and cannot be downgraded to an earlier minor version (%s); a restore does not downgrade servers either, so keep the current version", from, to)
	}
	return fmt.Sprintf("the cluster runs Kubernetes %s, and upgrading to %s would skip a minor version: upgrade to v%d.%d first", from, to, was.Major, was.Minor+1)
}

// Argument is one of the arguments that kubeadm gives a component besides its own.
type Argument struct{ Component, Name string }

// gone are arguments that a component refuses from a minor version of Kubernetes on, by the
// beginning of their names. From v1.34 to v1.37 the components of Kubernetes lost none
// (their sources); etcd 3.7, which v1.37 brings, lost these.
var gone = []struct {
	Argument
	since int // minor version
	why   string
}{
	{Argument{"etcd", "experimental-"}, 37, "etcd 3.7"},
}

// GoneArguments says which arguments a version does not know any more, and so would not start.
func GoneArguments(args []Argument, to string) (sentences []string) {
	version, _ := ParseVersion(to)
	for _, a := range args {
		for _, g := range gone {
			if a.Component == g.Component && strings.HasPrefix(a.Name, g.Name) && version.Minor >= g.since {
				sentences = append(sentences, fmt.Sprintf("%s does not accept --%s", g.why, a.Name))
			}
		}
	}
	return sentences
}

// DeprecatedAPI is a version of an API that is asked for and will go, or has gone.
type DeprecatedAPI struct {
	Group, Version, Resource string
	Removed                  string // minor version without it, as 1.38; "" where that is not known
}

func (d DeprecatedAPI) String() string {
	return strings.TrimPrefix(d.Group+"/"+d.Version, "/") + " " + d.Resource
}

// GoneIn says whether a version of Kubernetes does not have it any more.
func (d DeprecatedAPI) GoneIn(version string) bool {
	removed, known := ParseVersion("v" + d.Removed + ".0")
	v, right := ParseVersion(version)
	return known && right && v.Compare(removed) >= 0
}
