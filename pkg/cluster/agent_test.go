package cluster

import (
	"strings"
	"testing"
)

func TestAgentSourceProblems(t *testing.T) {
	for keys, want := range map[string]string{
		"agent: {from: release}":                                         "",
		"agent: {from: local, urls: [http://10.0.0.5/ARCH]}":             "",
		"agent: {from: image, sha256: {amd64: " + sum + "}}":             "",
		"agent: {from: github}":                                          `unsupported value "github"`,
		"agent: {from: image, urls: [http://10.0.0.5/ARCH]}":             "is image, but spec.agent.urls",
		"agent: {from: local}\n  artifacts: {versions: {agent: v0.1.0}}": `is local, but spec.artifacts.versions.agent selects release "v0.1.0"`,
	} {
		_, problems := ParseUnlocked("c.yaml", []byte(strings.Replace(good, "  kubernetes:", "  "+keys+"\n  kubernetes:", 1)), Beside{})
		if got := strings.Join(render(problems), "\n"); !strings.Contains(got, want) || len(problems) != min(1, len(want)) {
			t.Errorf("%s: got %q, want %q", keys, got, want)
		}
	}
}

func TestAgentSourceAgainstLock(t *testing.T) {
	digest := Digest{SHA256: sum, Size: 1}
	local := Pin{Name: AgentArtifact, AMD64: digest}
	release := Pin{Name: AgentArtifact, Version: "v0.1.0", URLs: Spec{}.mirrored(agentReleases, "v0.1.0"), AMD64: digest, ARM64: digest}
	custom := Pin{Name: AgentArtifact, URLs: []string{"http://10.0.0.5/agent"}, AMD64: digest}
	for _, tt := range []struct {
		keys    string
		pin     Pin
		pinned  bool
		problem string
	}{
		{"{}", Pin{}, false, ""},
		{"{}", local, true, ""},
		{"{}", release, true, ""},
		{"{}", custom, false, ""},
		{"{from: image}", release, false, ""},
		{"{from: local}", local, true, ""},
		{"{from: local}", Pin{}, false, "has no digest for agent"},
		{"{from: local}", release, false, "pins agent v0.1.0, expected none"},
		{"{from: local}\n  artifacts: {architectures: [amd64, arm64]}", local, false, "has no digest for agent on arm64"},
		{"{from: release}", release, true, ""},
		{"{from: release}", local, false, "does not pin a release of the agent"},
	} {
		lock := lockOf(t, good)
		lock.Artifacts = append(lock.Artifacts, tt.pin)
		c, problems := parseBesideAndFollow(t, []byte(strings.Replace(good, "  kubernetes:", "  agent: "+tt.keys+"\n  kubernetes:", 1)), Beside{Lock: &lock})
		got := strings.Join(render(problems), "\n")
		if pinned := len(c.Spec.Agent.SHA256) > 0; pinned != tt.pinned || !strings.Contains(got, tt.problem) || (got == "") != (tt.problem == "") {
			t.Errorf("%s with %+v: pinned is %t with problems %q, want %t and %q", tt.keys, tt.pin, pinned, got, tt.pinned, tt.problem)
		}
	}
}

func TestOnlyTheAgentNeedsNoURL(t *testing.T) {
	for name, want := range map[string]int{AgentArtifact: 0, "runc": 1} {
		data, _ := Lock{Artifacts: []Pin{{Name: name, AMD64: Digest{SHA256: sum, Size: 1}}}}.Marshal()
		if _, problems := ParseLock("c.lock.yaml", data); len(problems) != want {
			t.Errorf("%s: got %v, want %d problems", name, problems, want)
		}
	}
}
