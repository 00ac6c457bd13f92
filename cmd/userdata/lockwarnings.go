package main

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/mustermetal/muster/pkg/cluster"
)

// warnOfImage warns about everything that user-data in this format does not deliver to a server.
func warnOfImage(w io.Writer, c cluster.Cluster, format string) {
	agent := c.Spec.Agent
	if len(c.Lock) == 0 && (agent.From == cluster.AgentFromLocal || agent.From == cluster.AgentFromRelease) && len(agent.URLs) == 0 {
		fmt.Fprintln(w, "warning: no lock file found, so the server image must already contain the agent and Kubernetes: run userdata lock")
		return
	}
	pinned := func(arch string) bool { return agent.SHA256[arch] != "" }
	warnOfUnpinnedAgent(w, c.Spec, pinned)
	if len(agent.SHA256) > 0 && len(agent.URLs) == 0 && format != "iso" && format != "dir" {
		fmt.Fprintln(w, "warning: the pinned agent has no URL, so servers cannot download it with this user-data: "+
			"use userdata serve or --format iso, bake the agent into the image, or set spec.agent.urls")
	}
	if len(c.Lock) == 0 {
		fmt.Fprintln(w, "warning: no lock file found, so the server image must already contain Kubernetes, containerd and runc: run userdata lock")
	}
}

// noteServe says when servers that boot with user-data in this format depend on userdata serve.
func noteServe(w io.Writer, agent cluster.AgentSource, format string) {
	if agent.NeedsServe() && format != "iso" && format != "dir" {
		fmt.Fprintf(w, "note: servers can download the agent only from %s: keep userdata serve running there while they boot\n", strings.Join(agent.URLs, " or "))
	}
}

// warnOfUnpinnedAgent warns if the agent is not pinned for some of the servers' architectures.
func warnOfUnpinnedAgent(w io.Writer, spec cluster.Spec, pinned func(arch string) bool) {
	all := spec.Architectures()
	switch with := slices.DeleteFunc(slices.Clone(all), func(arch string) bool { return !pinned(arch) }); len(with) {
	case len(all):
	case 0:
		fmt.Fprintf(w, "warning: no agent is pinned, so the server image must already contain the agent: for a stock image, set spec.agent.from: %s and run userdata lock\n", ownAgentFrom())
	default:
		fmt.Fprintf(w, "warning: the agent is pinned only for %[1]s, so server images for other architectures must already contain the agent: if all servers are %[1]s, set spec.artifacts.architectures: [%[1]s]\n", strings.Join(with, ", "))
	}
}

// noteAgentChange reports each agent pin that the new lock file replaces.
func (l locker) noteAgentChange(spec cluster.Spec, was, made cluster.Lock) {
	before, _ := was.Find(cluster.AgentArtifact)
	after, _ := made.Find(cluster.AgentArtifact)
	for _, arch := range spec.Architectures() {
		if from, to := before.For(arch).SHA256, after.For(arch).SHA256; from != "" && to != "" && from != to {
			fmt.Fprintf(l.Err, "agent %s: the pin changes from sha256 %s to %s; applying it to a running cluster upgrades the agent\n", arch, from, to)
		}
	}
}

// warnOfLock warns about what a lock file leaves to the image, and about pins from other releases.
func (l locker) warnOfLock(spec cluster.Spec, made cluster.Lock) {
	agent, pinned := made.Find(cluster.AgentArtifact)
	warnOfUnpinnedAgent(l.Err, spec, func(arch string) bool { return agent.For(arch).SHA256 != "" })
	if _, chosen := wantedAgent(spec.WantedWith(cluster.Lock{})); pinned && !chosen && spec.Agent.From == "" {
		fmt.Fprintf(l.Err, "note: spec.agent.from is not set, so the %s agent is pinned and servers install it; if the server image includes the agent, set spec.agent.from: image\n", agent.AgentFrom())
	}
	if pinned && len(agent.URLs) == 0 {
		fmt.Fprintln(l.Err, "the pinned agent has no URL: deliver it with userdata serve or userdata render --format iso, or bake it into the image")
	}
	l.update = true
	latest, _ := l.wanted(spec, made) // without a release to update to, there is nothing to report
	for _, a := range latest {
		switch pin, _ := made.Find(a.Name); {
		case a.Local, pin.IsRuntime() && patchesAhead(pin.Version, a.Version) > 0:
		case pin.Version != a.Version:
			fmt.Fprintf(l.Err, "warning: the lock file still pins %s %s, but this muster release defaults to %s: run userdata lock --update\n", a.Name, cmp.Or(pin.Version, "from a local build"), a.Version)
		case !slices.Equal(pin.URLs, a.URLs):
			fmt.Fprintf(l.Err, "warning: the lock file still pins the dynamically linked %s, which requires glibc 2.35: run userdata lock --update to pin the static build\n", a.Name)
		}
	}
}
