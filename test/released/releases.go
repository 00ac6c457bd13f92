package released

import (
	"regexp"

	"github.com/mustermetal/muster/pkg/layout"
)

// Release is a commit that all later ones stay compatible with.
type Release struct {
	Commit string

	api       []string       // patterns for apidiff: a package, a tree, or one name
	lines     []commandLine  // for what this release added; they also run for later releases
	corrected *regexp.Regexp // paths of JSON output that it printed by mistake

	// Its cluster in testdata: spec.id, the CA's hash, and the server that ran kubeadm init.
	id, ca, founder string
	onServers       []string // files in each server's archive, beyond those that every release has
	files           []string // in files/
}

// String is the short commit, which names the release's subtests and directories.
func (r Release) String() string { return r.Commit[:7] }

// HasServers reports whether testdata has the archives of a cluster that the release formed.
func (r Release) HasServers() bool { return r.id != "" }

// All are the releases, oldest first. docs/compatibility.md says how to add one.
var All = []Release{
	{
		Commit: "45a8af9cf6c8737f69c483c04f17aba3c0cd5c23",
		api: []string{
			"pkg/cluster", "pkg/userdata", "pkg/device", "pkg/shape",
			// Callers of pkg/userdata need these names.
			"pkg/layout.Prefix", "pkg/layout.Prefixes", "pkg/layout.Local", "pkg/layout.Opt",
			"pkg/member.Role", "pkg/member.ControlPlane", "pkg/member.Worker",
		},
		lines:     linesSince45a8af9,
		corrected: regexp.MustCompile(`^\[0\]\.spec\.containerd\.extra\.`), // may hold a registry's credentials
		id:        "d3dcf0de9982451c0acde5ba079d3bf6",
		ca:        firstCA,
		founder:   "cp1",
		files: []string{
			"announce.json", "directory.json", "fence-message.json", "firewall.json", "gossip.meta", "network.json", "spec.json", "upgrade.json",
		},
	},
	{
		Commit:    "6396cf5d66abfa79f89a377957a73e1c361a6f39",
		api:       []string{"pkg/..."},
		lines:     linesSince6396cf5,
		corrected: regexp.MustCompile(`\.inviters\.examples\[`), // a key whose private half is published
		id:        "476201e44d687e2411225ef7b37d0d81",
		ca:        "sha256:39a774b9259eaaf92e108c72d5d8c94b3a413728b621b7d3f26a06b19bf8841b",
		founder:   "cp1",
		onServers: []string{memberKeysFile, layout.Members, layout.Marks, layout.Spec},
		files: []string{
			"announce-2.json", "encryption.yaml", "invited.yaml", "kubernetes.json", "restore.json", "turn.json", snapshotFile, snapshotFile + ".json",
		},
	},
	{
		Commit: "15ca6495e7768250c84f4996e71ab56de9ca73c1",
		api:    []string{"pkg/..."},
		lines:  linesSince15ca649,
		files:  []string{"allowlist.json", "configuration.json", "hosts.json", "link.json", "member-cache.json", "runtime.json"},
	},
}

// First is the oldest release.
var First = All[0]

const (
	firstCA        = "sha256:f6c9863153c75412a429d3a7ff5a572378c9654674f0f946267edfebdc132ca6"
	memberKeysFile = layout.PKI + "/keys.json"
	snapshotFile   = "etcd-20261226T151430Z-813a2a61.tar.gz.age"
)
