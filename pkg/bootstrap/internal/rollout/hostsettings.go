package rollout

import (
	"context"
	"reflect"
	"slices"
	"strings"

	"github.com/mustermetal/muster/pkg/agent"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/seam"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/session"
	"github.com/mustermetal/muster/pkg/change"
	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/device"
	"github.com/mustermetal/muster/pkg/plan"
)

// ChangesHost reports whether a server must try the next spec before it adopts it. It compares only what
// takes effect on that server, so that adding a server or a pool to the cluster file needs no trial.
func ChangesHost(running, next cluster.Spec, d device.Device, controlPlane bool) bool {
	was, is := hostSettings(running, d, controlPlane), hostSettings(next, d, controlPlane)
	return differ(was, is) || ChangesRuntime(running, next) || !reflect.DeepEqual(firewall(running, d), firewall(next, d))
}

// ChangesRuntime reports whether the next spec changes how containerd runs pods or pulls images.
func ChangesRuntime(running, next cluster.Spec) bool {
	of := func(s cluster.Spec) cluster.Spec {
		return cluster.Spec{Containerd: s.Containerd, Registries: s.Registries, Proxy: s.Proxy, Trust: s.Trust}
	}
	return differ(of(running), of(next))
}

func differ(a, b cluster.Spec) bool {
	return len(change.Between(cluster.Cluster{Spec: a}, cluster.Cluster{Spec: b})) > 0
}

func hostSettings(s cluster.Spec, d device.Device, controlPlane bool) cluster.Spec {
	own := cluster.Spec{Platform: s.Platform, MetadataSource: s.MetadataSource, Host: s.Host, Unsafe: s.Unsafe}
	own.Static = slices.DeleteFunc(slices.Clone(s.Static), func(entry cluster.StaticServer) bool { return describesAnother(entry, d) })
	own.Network.BGP.Services = s.Network.BGP.Services
	if controlPlane {
		own.Network.ElasticIPs = s.Network.ElasticIPs
		own.Network.BGP.ControlPlane, own.Network.BGP.KubeVIP = s.Network.BGP.ControlPlane, s.Network.BGP.KubeVIP
	}
	elasticIPs, services := plan.HoldsOnLink(s, controlPlane)
	if elasticIPs || services {
		own.Network.Link = s.Network.Link
	}
	if services { // the first such pool starts muster-link
		own.Network.LoadBalancer.Pools = []cluster.Pool{{Via: cluster.ViaLink}}
	}
	return own
}

// describesAnother is false if in doubt. An entry that applies to a server gives it its name and addresses.
func describesAnother(entry cluster.StaticServer, d device.Device) bool {
	has := func(a cluster.StaticAddress) bool {
		return slices.ContainsFunc(d.Addresses, func(own device.Address) bool { return own.Prefix.Addr() == a.Address.Addr() })
	}
	return !entry.Match.All && (entry.Hostname != "" && !strings.EqualFold(entry.Hostname, d.Hostname) || len(entry.Addresses) > 0 && !slices.ContainsFunc(entry.Addresses, has))
}

func firewall(s cluster.Spec, d device.Device) plan.Firewall {
	if f := plan.FirewallFor(s, d); f.Wanted() {
		return f
	}
	return plan.Firewall{}
}

// HostChecker answers the dry run's question about this server.
type HostChecker struct {
	*session.Session
	trials seam.Trials
	host   seam.HostTester
}

// Check reports what a spec would do to this server.
func (c *HostChecker) Check(ctx context.Context, text string) (reply agent.HostCheck, err error) {
	if c.trials == nil {
		return reply, nil
	}
	next, err := c.trials.Merge(text)
	if err != nil {
		return reply, err
	}
	if reply.Changes = ChangesHost(c.Cluster.Spec, next.Spec, c.Self.Device, c.IsControlPlane()); reply.Changes {
		if err := c.host.CheckSettings(ctx, next.Spec, c.IsControlPlane()); err != nil && ctx.Err() == nil {
			reply.Refused = err.Error()
		}
	}
	return reply, ctx.Err()
}
