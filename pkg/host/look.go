package host

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/mustermetal/muster/pkg/member"
)

// Look is what preparation demands of kernel and hardware, as checks. It changes nothing.
func (h *Host) Look() (all []member.Check) {
	g, failed := h.systemFacts(), map[string]error{"swap": h.checkSwap()}
	preflight(h.Cluster.Spec.Kubernetes, g, func(check string, err error) { failed[check] = errors.Join(failed[check], err) })
	add := func(name, state string, wrong error, fine string) {
		c := member.Check{Name: name, State: member.CheckOK, Text: fine}
		if wrong != nil {
			c.State, c.Text = state, wrong.Error()
		}
		all = append(all, c.WithCode())
	}
	for _, c := range [][2]string{
		{"kernel", g.release}, {"cgroup", map[bool]string{true: "version 1 (allowed by the cluster file)", false: "version 2"}[g.cgroupV1]},
		{"cgroup-controllers", "all present"}, {"programs", "cp, losetup and mount found"},
		{"processors", fmt.Sprint(g.cpus)}, {"memory", fmt.Sprint(g.memory, " MiB")}, {"swap", "disabled, or allowed by the cluster file"},
	} {
		add(c[0], member.CheckFail, failed[c[0]], c[1])
	}
	unless := func(fine bool, format string, args ...any) error {
		if fine {
			return nil
		}
		return fmt.Errorf(format, args...)
	}
	// A module is only a warning, because the agent may not have loaded it yet.
	var others []module
	for _, m := range h.missingModules() {
		if check := map[string]string{"overlay": "module-overlay", "br_netfilter": "module-br-netfilter"}[m.name]; check != "" {
			failed[check] = h.modulesError([]module{m})
		} else {
			others = append(others, m)
		}
	}
	add("module-overlay", member.CheckWarn, failed["module-overlay"], "loaded")
	add("module-br-netfilter", member.CheckWarn, failed["module-br-netfilter"], "loaded")
	add("modules", member.CheckWarn, h.modulesError(others), "all other required modules are loaded")
	add("host-ports", member.CheckWarn, h.checkHostPorts(), "pods can use hostPort, or muster does not install the pod network")
	var differ []string
	for _, s := range h.sysctls() {
		if !h.isSet(s) {
			differ = append(differ, s.key+"="+s.value)
		}
	}
	add("kernel-settings", member.CheckWarn, unless(differ == nil, "some sysctls differ from the required values: run sysctl -w %s", strings.Join(differ, " ")), "all sysctls have the required values")
	for _, r := range diskSpace {
		name := "space-" + r.path[strings.LastIndex(r.path, "/")+1:]
		free, err := h.Free(h.existingParent(r.path))
		state := map[bool]string{true: member.CheckFail, false: member.CheckWarn}[free < r.needed]
		add(name, state, errors.Join(err, unless(free >= r.advised, "%s has %d MiB free (%d required, %d recommended): free up space or use a larger disk", r.path, free>>20, r.needed>>20, r.advised>>20)), fmt.Sprint(free>>20, " MiB free"))
	}
	reason := RebootReason(h.Root, time.Now())
	add("reboot", member.CheckWarn, unless(reason == "", "the operating system requires a reboot: %s", reason), "not required")
	return all
}

// MissingImages are those of Kubernetes that containerd would have to pull.
func (h *Host) MissingImages(ctx context.Context) ([]string, error) {
	want, err := h.images(ctx)
	if err != nil {
		return nil, err
	}
	return h.missing(ctx, want)
}
