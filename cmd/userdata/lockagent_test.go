package main

import (
	"bytes"
	"debug/elf"
	"encoding/binary"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/mustermetal/muster/pkg/cli"
	"github.com/mustermetal/muster/pkg/cluster"
)

const agentLine = `  agent: {urls: ["@MIRROR@/muster/bootstrap_linux_ARCH"]}` + "\n"

// elfFile returns an ELF header for an architecture, followed by build.
func elfFile(arch, build string) string {
	var b bytes.Buffer
	binary.Write(&b, binary.LittleEndian, elf.Header64{
		Ident: [16]byte{0x7f, 'E', 'L', 'F', byte(elf.ELFCLASS64), byte(elf.ELFDATA2LSB), 1}, Type: uint16(elf.ET_EXEC), Machine: uint16(elfMachines[arch]), Version: 1,
	})
	return b.String() + build
}

// installBeside pretends that userdata is in PREFIX/bin, with these files below PREFIX.
func installBeside(t *testing.T, files map[string]string) {
	prefix := t.TempDir()
	files["bin/userdata"] = ""
	for name, content := range files {
		os.MkdirAll(filepath.Dir(filepath.Join(prefix, name)), 0o755)
		if err := os.WriteFile(filepath.Join(prefix, name), []byte(content), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	link := filepath.Join(t.TempDir(), "userdata")
	if err := os.Symlink(filepath.Join(prefix, "bin/userdata"), link); err != nil {
		t.Fatal(err)
	}
	override(t, &ownPath, func() (string, error) { return link, nil })
}

// asRelease pretends that userdata is from make dist of a tag, and returns its amd64 agent.
func asRelease(t *testing.T, tag string) string {
	amd64, arm64 := elfFile("amd64", tag), elfFile("arm64", tag)
	override(t, &ownRelease, func() string { return tag })
	override(t, &releasedAgents, fmt.Sprintf("amd64:%s:%d,arm64:%s:%d", hexSum(amd64), len(amd64), hexSum(arm64), len(arm64)))
	return amd64
}

// render returns the output of render, with its warnings.
func (b *bench) render(texts ...string) string {
	b.t.Helper()
	b.write("k8s-bgp.secret", strings.Repeat("A", 43)+"=\n")
	return b.run("render", 0, texts...)
}

func TestLocalAgent(t *testing.T) {
	agent := elfFile("arm64", "")
	for name, tt := range map[string]struct {
		files map[string]string
		want  string // the end of the path, or part of the error
	}{
		"make install":         {map[string]string{"bin/bootstrap": agent}, "bin/bootstrap"},
		"make dist":            {map[string]string{"bin/bootstrap": agent, "bin/bootstrap_linux_arm64": agent}, "bin/bootstrap_linux_arm64"},
		"package":              {map[string]string{"lib/muster/bootstrap": agent, "bin/bootstrap": "#!/bin/sh"}, "lib/muster/bootstrap"},
		"another architecture": {map[string]string{"bin/bootstrap": elfFile("amd64", "")}, "no agent for arm64 found"},
		"misnamed":             {map[string]string{"bin/bootstrap_linux_arm64": elfFile("amd64", "")}, "is not an agent for arm64: built for EM_X86_64"},
		"error page":           {map[string]string{"bin/bootstrap_linux_arm64": "<html>"}, "not an ELF binary"},
	} {
		installBeside(t, tt.files)
		path, err := localAgent("arm64")
		if err == nil && !strings.HasSuffix(path, tt.want) || err != nil && (strings.Contains(tt.want, "/") || !strings.Contains(err.Error(), tt.want)) {
			t.Errorf("%s: got %q, %v; want %q", name, path, err, tt.want)
		}
	}
}

func TestLockPinsLocalAgent(t *testing.T) {
	for name, line := range map[string]string{"from local": "  agent: {from: local}\n", "by default": ""} {
		t.Run(name, func(t *testing.T) {
			b := newBench(t)
			b.edit(agentLine, line)
			agent := elfFile("amd64", "first")
			installBeside(t, map[string]string{"bin/bootstrap": agent})
			b.run("lock", 0, "warning: the agent is pinned only for amd64")
			b.expectCached(agent)
			b.render("MUSTER_URLS='MIRROR/muster/local/bootstrap_linux_ARCH'", "MUSTER_SHA256_amd64='"+hexSum(agent), "set spec.artifacts.architectures: [amd64]")
			if said := b.run("lock --list", 0); strings.Contains(said, "muster/local") {
				t.Errorf("the local agent is listed:\n%s", said)
			}

			installBeside(t, map[string]string{})
			b.run("lock --check", 0, "agent amd64: keeping the pin")

			rebuilt := elfFile("amd64", "second")
			installBeside(t, map[string]string{"bin/bootstrap": rebuilt})
			b.run("lock --check", 0, "is up to date")
			b.run("lock", 0, "is up to date", "keeping the pinned build", "userdata lock --update")
			b.run("lock --update", 0, "from sha256 "+hexSum(agent)+" to "+hexSum(rebuilt))
			b.render(hexSum(rebuilt))

			// A pin that userdata serve could not deliver is replaced.
			os.Remove(b.cachePath(rebuilt))
			installBeside(t, map[string]string{"bin/bootstrap": agent})
			b.run("lock --check", cli.Data, "is stale")
			b.run("lock", 0, "from sha256 "+hexSum(rebuilt)+" to "+hexSum(agent))
		})
	}
}

func TestLockReplacesAgentWhenClusterFileChanges(t *testing.T) {
	b := newBench(t)
	b.run("lock", 0)
	first, second := elfFile("amd64", "first"), elfFile("amd64", "second")
	for _, step := range []struct{ agent, line string }{{first, "{from: local}"}, {second, "{from: local, sha256: {amd64: " + hexSum(second) + "}}"}} {
		installBeside(t, map[string]string{"bin/bootstrap": step.agent})
		b.edit(agentLine, "  agent: "+step.line+"\n")
		b.run("lock", 0, " to "+hexSum(step.agent))
	}
}

func TestLockReportsDefaultAgent(t *testing.T) {
	for _, release := range []string{"", "v0.1.0"} {
		for line, want := range map[string]bool{"": true, "  agent: {from: local}\n": false, agentLine: false} {
			b := newBench(t)
			asRelease(t, release)
			installBeside(t, map[string]string{"bin/bootstrap": elfFile("amd64", "")})
			b.edit(agentLine, line)
			if said := b.run("lock", 0); strings.Contains(said, "set spec.agent.from: image") != want {
				t.Errorf("release %q with %q:\n%s", release, line, said)
			}
		}
	}
}

func TestRenderSaysThatServeMustRun(t *testing.T) {
	const note = "keep userdata serve running"
	b := newBench(t)
	b.run("lock", 0)
	if said := b.render(); strings.Contains(said, note) {
		t.Errorf("the agent is on a web server:\n%.500s", said)
	}
	installBeside(t, map[string]string{"bin/bootstrap": elfFile("amd64", "")})
	b.edit(agentLine, "  agent: {from: local}\n  discovery: [{static: [10.0.0.2]}]\n")
	b.run("lock", 0)
	b.render(note)
	b.run("render --join --ca sha256:"+hexSum("ca"), 0, note)
}

func TestLockLocalAgentMissing(t *testing.T) {
	b := newBench(t)
	installBeside(t, map[string]string{})
	b.edit(agentLine, "  agent: {from: local}\n")
	b.run("lock", cli.Failed, "agent amd64: no agent for amd64 found")
	installBeside(t, map[string]string{"bin/bootstrap": elfFile("amd64", "")})
	b.edit(agentLine, "  agent: {from: local}\n", "    images:", "    architectures: [amd64, arm64]\n    images:")
	b.run("lock", cli.Failed, "agent arm64: no agent for arm64 found")
}

func TestLockLocalAgentWithoutMirror(t *testing.T) {
	b := newBench(t)
	installBeside(t, map[string]string{"bin/bootstrap": elfFile("amd64", "")})
	b.edit(agentLine, "  agent: {from: local}\n", `mirrors: ["@MIRROR@"]`, "architectures: [amd64]", "    images:", "    #")
	for path, content := range b.files {
		os.MkdirAll(filepath.Dir(b.dir+"/mirror"+path), 0o755)
		b.write("mirror"+path, content)
	}
	b.run("lock --from "+b.dir+"/mirror", 0, "the pinned agent has no URL")
	b.run("check", 0, "no download URL: must be provided by userdata serve")
	b.render("MUSTER_URLS=''", "warning: the pinned agent has no URL")
}

func TestLockPinsOwnRelease(t *testing.T) {
	for name, line := range map[string]string{"from release": "  agent: {from: release}\n", "by default": ""} {
		t.Run(name, func(t *testing.T) {
			b := newBench(t)
			b.edit(agentLine, line)
			const path = "/github.com/mustermetal/muster/releases/download/"
			agent := asRelease(t, "v0.1.0")
			b.run("lock", 0, "agent amd64: pinned, but not in the download cache")
			b.render("MUSTER_URLS='MIRROR"+path+"v0.1.0/bootstrap_linux_ARCH'", hexSum(agent))
			b.files[path+"v0.1.0/bootstrap_linux_amd64"] = agent
			b.run("lock", 0, "is up to date")
			b.expectCached(agent)

			// A newer userdata upgrades the agent only on request.
			b.files[path+"v0.1.0/SHA256SUMS"] = hexSum(agent) + "  bootstrap_linux_amd64\n" + hexSum(elfFile("arm64", "v0.1.0")) + "  bootstrap_linux_arm64\n"
			newer := asRelease(t, "v0.2.0")
			installBeside(t, map[string]string{"bin/bootstrap": newer})
			b.run("lock --check", 0, "still pins agent v0.1.0, but this muster release defaults to v0.2.0")
			b.run("lock --update", 0)
			b.expectCached(newer)
			b.render(hexSum(newer))
		})
	}
}

func TestLockReleaseFromSourceBuild(t *testing.T) {
	b := newBench(t)
	b.edit(agentLine, "  agent: {from: release}\n")
	b.run("lock", cli.Data, "the userdata binary was built from source")
}

func TestLockTakesAgentChecksumFromClusterFile(t *testing.T) {
	b := newBench(t)
	delete(b.files, "/muster/SHA256SUMS")
	b.run("lock", cli.Failed, "publish one of these files, or set spec.agent.sha256")
	delete(b.files, "/muster/bootstrap_linux_arm64")
	for _, build := range []string{"first", "second"} {
		b.files["/muster/bootstrap_linux_amd64"] = build
		b.edit(`_ARCH"]}`, `_ARCH"], sha256: {amd64: `+hexSum(build)+`}}`)
		b.run("lock --check", cli.Data)
		b.run("lock", 0)
		b.run("lock --check", 0)
		b.run("check", 0, "downloaded from 1 URL, pinned for amd64\n")
		b.expectCached(build)
	}
}

// testdata/released.lock.yaml was written by the release 6396cf5.
func TestLockFileOfEarlierRelease(t *testing.T) {
	data, err := os.ReadFile("testdata/released.lock.yaml")
	if err != nil {
		t.Fatal(err)
	}
	released := string(data)
	baked := released[:strings.Index(released, "  - name: agent")] + released[strings.Index(released, "  - name: cni"):]
	for name, tt := range map[string]struct{ lock, agent, want string }{
		"baked agent":      {baked, "", "MUSTER_SHA256_amd64=''"},
		"downloaded agent": {released, agentLine, hexSum("agent for amd64")},
		"one checksum":     {released, strings.Replace(agentLine, "]}", "], sha256: {amd64: "+hexSum("agent for amd64")+"}}", 1), hexSum("agent for arm64")},
	} {
		t.Run(name, func(t *testing.T) {
			b := newBench(t)
			asRelease(t, "v0.2.0")
			for path := range tree() {
				old := strings.NewReplacer("v1.5.3", "v1.4.3", "v2.3.8", "v2.3.4", "static-2.3.8", "2.3.4").Replace(path)
				b.files[old] = b.files[path]
				if file, ok := strings.CutSuffix(filepath.Base(old), ".tar.gz.sha256sum"); ok {
					b.files[old] = hexSum(file + ".tar.gz itself")
				}
			}
			b.edit(agentLine, tt.agent)
			b.write("cluster.lock.yaml", strings.ReplaceAll(tt.lock, "http://mirror", b.server.URL))
			b.run("lock --check", 0, "still pins containerd v2.3.4, but this muster release defaults to v2.3.8", "still pins runc v1.4.3")
			b.run("lock", 0, "is up to date")
			b.run("lock --list", 0, "containerd-2.3.4-linux-amd64")
			b.render(tt.want, "containerd-2.3.4-linux-ARCH")
			b.run("lock --update", 0)
			b.render("containerd-static-2.3.8-linux-ARCH", "v1.5.3/runc.ARCH")
			if tt.agent == "" && strings.Contains(b.lock(), "name: agent") {
				t.Error("--update pinned an agent for a baked image")
			}
		})
	}
}

func TestLockWarnsOfAgentInImage(t *testing.T) {
	const warning = "warning: no agent is pinned, so the server image must already contain the agent"
	for _, line := range []string{"", "  agent: {from: image}\n"} {
		b := newBench(t)
		installBeside(t, map[string]string{})
		b.edit(agentLine, line)
		b.run("lock", 0, warning)
		b.render(warning)
	}
}

func TestWarnOfImage(t *testing.T) {
	both := map[string]string{"amd64": "a", "arm64": "b"}
	locked := []cluster.Pin{{Name: "kubelet"}}
	for name, tt := range map[string]struct {
		agent        cluster.AgentSource
		lock         []cluster.Pin
		format, want string
	}{
		"everything pinned": {cluster.AgentSource{URLs: []string{"u"}, SHA256: both}, locked, "script", ""},
		"no lock file":      {cluster.AgentSource{URLs: []string{"u"}, SHA256: both}, nil, "script", "must already contain Kubernetes"},
		"not locked yet":    {cluster.AgentSource{From: "local"}, nil, "script", "the agent and Kubernetes: run userdata lock"},
		"no URL":            {cluster.AgentSource{SHA256: both}, locked, "script", "has no URL"},
		"no URL in an ISO":  {cluster.AgentSource{SHA256: both}, locked, "iso", ""},
	} {
		var said strings.Builder
		warnOfImage(&said, cluster.Cluster{Spec: cluster.Spec{Agent: tt.agent}, Lock: tt.lock}, tt.format)
		if got := said.String(); !strings.Contains(got, tt.want) || strings.Count(got, "\n") != min(1, len(tt.want)) {
			t.Errorf("%s: got %q, want %q", name, got, tt.want)
		}
	}
}
