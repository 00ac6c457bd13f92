package plan

import (
	"fmt"
	"strings"

	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/device"
)

// Eligible says whether a server may become a control plane.
func Eligible(e cluster.Eligible, d device.Device) (bool, error) {
	return e.Selects(d.Hostname, d.Tags)
}

// WhoIsEligible says whom spec.servers.eligible selects.
func WhoIsEligible(e cluster.Eligible) string {
	const may = "spec.servers.eligible selects "
	switch {
	case e.Tag != "":
		return fmt.Sprintf(may+"servers with the tag %s, or %s=control-plane", e.Tag, e.Tag)
	case e.Hostname != "":
		return fmt.Sprintf(may+"hostnames matching %s", e.Hostname)
	case len(e.List) > 0:
		return may + strings.Join(e.List, ", ")
	case e.None:
		return may + "no server"
	}
	return may + "every server"
}
