package main

import (
	"net/http"
	"strings"
	"testing"

	"github.com/mustermetal/muster/pkg/cli"
)

func (b *bench) publishContainerd(number string, architectures ...string) {
	for _, arch := range architectures {
		file := "/github.com/containerd/containerd/releases/download/v" + number + "/containerd-static-" + number + "-linux-" + arch + ".tar.gz"
		b.files[file], b.files[file+".sha256sum"] = file, hexSum(file)
	}
}

func TestLockUpdateFindsTheNewestPatch(t *testing.T) {
	b := newBench(t)
	b.run("lock", 0)
	for _, number := range []string{"2.3.10", "2.3.15", "2.4.0"} {
		b.publishContainerd(number, "amd64", "arm64")
	}
	b.publishContainerd("2.3.16", "amd64")
	b.run("lock", 0, "is up to date")
	b.run("lock --update --check", cli.Data, "is stale")
	b.run("lock --update", 0, "containerd: v2.3.8 -> v2.3.15")
	b.render("containerd-static-2.3.15-linux-ARCH")
	if out := b.run("lock", 0, "is up to date"); strings.Contains(out, "still pins") {
		t.Errorf("a later patch release is reported as outdated:\n%s", out)
	}

	b.files = tree() // the mirror drops the releases in between
	b.publishContainerd("2.3.15", "amd64", "arm64")
	b.run("lock --update", 0, "is up to date")

	b.publishContainerd("2.3.14", "amd64", "arm64")
	b.edit("    mirrors:", "    versions: {containerd: v2.3.14}\n    mirrors:")
	b.run("lock --update", 0, "containerd: v2.3.15 -> v2.3.14")

	b.spoilt = func(w http.ResponseWriter, r *http.Request) bool {
		failing := strings.Contains(r.URL.Path, "v1.5.4")
		if failing {
			w.WriteHeader(http.StatusBadGateway)
		}
		return failing
	}
	b.run("lock --update", cli.Failed, "cannot check whether runc v1.5.4 has been released")
}
