// Package version says which build a program is.
//
// Floor 1, for muster's own programs.
package version

import (
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"regexp"
	"runtime"
	"runtime/debug"

	"github.com/mustermetal/muster/pkg/cluster"
)

// Build is what a program is.
type Build struct {
	Version    string `json:"version"`  // of the module: a tag, a pseudo-version, or (devel)
	Commit     string `json:"commit"`   // a hash, with + if files were modified; refs/tags/TAG after go install of a tag; or unknown
	Go         string `json:"go"`       // the compiler
	Platform   string `json:"platform"` // linux/amd64
	APIVersion string `json:"apiVersion"`
	Kubernetes string `json:"kubernetes"` // accepted versions
}

// This is the program that runs.
func This() Build {
	info, ok := debug.ReadBuildInfo()
	if !ok {
		info = &debug.BuildInfo{}
	}
	return describe(info)
}

func describe(info *debug.BuildInfo) Build {
	return Build{
		Version: cmp.Or(info.Main.Version, "(devel)"), Commit: commit(info),
		Go: runtime.Version(), Platform: runtime.GOOS + "/" + runtime.GOARCH,
		APIVersion: cluster.APIVersion, Kubernetes: cluster.AcceptedVersions,
	}
}

// builtBy is set to "dist" by images/dist.sh.
var builtBy string

// IsRelease reports whether this program belongs to a published release: it was built from an
// unmodified tag, by make dist or go install. This().Version is then the tag.
func IsRelease() bool {
	info, ok := debug.ReadBuildInfo()
	return ok && isRelease(info.Main, builtBy)
}

// tag matches a version without a suffix such as +dirty.
var tag = regexp.MustCompile(`^v[0-9]+\.[0-9]+\.[0-9]+(-[0-9A-Za-z.]+)?$`)

func isRelease(main debug.Module, builtBy string) bool {
	// Only go install records the module's checksum.
	return tag.MatchString(main.Version) && !pseudoVersion.MatchString(main.Version) && (builtBy == "dist" || main.Sum != "")
}

// pseudoVersion matches the timestamp and abbreviated hash that end the version of an
// untagged commit.
var pseudoVersion = regexp.MustCompile(`[-.][0-9]{14}-([0-9a-f]{12})$`)

// commit names the source of a build as precisely as the build information allows.
func commit(info *debug.BuildInfo) string {
	var revision, modified string
	for _, s := range info.Settings {
		switch {
		case s.Key == "vcs.revision":
			revision = s.Value
		case s.Key == "vcs.modified" && s.Value == "true":
			modified = "+"
		}
	}
	if revision != "" {
		return revision + modified
	}
	// A vendored or replaced module has no checksum here, and may differ from its version.
	if info.Main.Sum == "" {
		return "unknown"
	}
	if m := pseudoVersion.FindStringSubmatch(info.Main.Version); m != nil {
		return m[1]
	}
	// A tagged module does not contain its hash: a commit cannot record its own, and Go
	// disables git's export-subst. The ref names the same commit to any git command.
	return "refs/tags/" + info.Main.Version
}

// Write prints the build of a program, for a person or as JSON.
func (b Build) Write(w io.Writer, program string, asJSON bool) error {
	if asJSON {
		e := json.NewEncoder(w)
		e.SetIndent("", "  ")
		return e.Encode(b)
	}
	_, err := fmt.Fprintf(w, "%s %s (commit %s, %s, %s)\nreads %s; Kubernetes %s\n",
		program, b.Version, b.Commit, b.Go, b.Platform, b.APIVersion, b.Kubernetes)
	return err
}
