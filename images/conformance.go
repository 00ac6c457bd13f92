package images

import (
	"context"
	"fmt"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sync/errgroup"

	"github.com/mustermetal/muster/images/oci"
)

// suitePackage is Kubernetes' end-to-end test suite.
const suitePackage = "k8s.io/kubernetes/test/e2e"

// suitePrograms are the suite's runner and the programs in its images. Their module is separate
// so that a change to it does not rebuild the server image.
var suitePrograms = component{
	name: "conformance", module: "k8s.io/kubernetes", version: KubernetesVersion, dir: "conformance",
	stamps: kubernetesStamps(KubernetesVersion),
	programs: map[string]string{
		"ginkgo":           "github.com/onsi/ginkgo/v2/ginkgo",
		"agnhost":          "k8s.io/kubernetes/test/images/agnhost",
		"nnp":              "k8s.io/kubernetes/test/images/nonewprivs",
		"sample-apiserver": "k8s.io/sample-apiserver",
	},
}

// Conformance is what a run of Kubernetes' conformance tests needs.
type Conformance struct {
	Suite, Ginkgo string       // programs
	Images        oci.Registry // stand-ins for the suite's images in registry.k8s.io
}

// EnsureConformance builds the suite and its images, unless they are in the cache.
func EnsureConformance(ctx context.Context, o Options) (Conformance, error) {
	b, err := newBuilder(o)
	if err != nil {
		return Conformance{}, err
	}
	var programs, tools string
	both, bothCtx := errgroup.WithContext(ctx)
	both.Go(func() (err error) {
		programs, err = b.suite(bothCtx)
		return err
	})
	both.Go(func() (err error) {
		tools, err = b.standInTools(bothCtx)
		return err
	})
	if err := both.Wait(); err != nil {
		return Conformance{}, err
	}
	dir, err := b.standIns(ctx, programs, tools)
	return Conformance{
		Suite: filepath.Join(programs, "bin/e2e.test"), Ginkgo: filepath.Join(programs, "bin/ginkgo"), Images: oci.Registry{Dir: dir},
	}, err
}

// suite builds e2e_programs-KEY/bin.
func (b *builder) suite(ctx context.Context) (string, error) {
	sources, err := treeKey(b.source, suitePrograms.files()...)
	if err != nil {
		return "", err
	}
	k := key("1", runtime.Version(), b.arch, fmt.Sprint(compilerFlags, suitePrograms), sources)
	return b.cache.product(ctx, "e2e_programs", k, func(ctx context.Context, dir string) error {
		bin := filepath.Join(dir, "bin")
		if err := b.compile(ctx, []component{suitePrograms}, bin); err != nil {
			return err
		}
		return step(ctx, b.cache.log, "compiling Kubernetes' e2e suite (about 3 minutes on two cores)", func(ctx context.Context) error {
			args := slices.Concat(compilerFlags, []string{
				"-c", "-vet=off", "-p", strconv.Itoa(jobs()), "-ldflags", "-s -w -X " + strings.Join(suitePrograms.stamps, " -X "),
				"-o", filepath.Join(bin, "e2e.test"), suitePackage,
			})
			return b.cache.runCommand("compile-e2e", b.goCommand(ctx, filepath.Join(b.source, suitePrograms.path()), "test", args...))
		})
	})
}
