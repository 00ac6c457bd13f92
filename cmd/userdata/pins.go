package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"golang.org/x/sync/errgroup"

	"github.com/mustermetal/muster/pkg/cli"
	"github.com/mustermetal/muster/pkg/cluster"
)

// parallel is the number of concurrent downloads: enough to fill a link without overloading a mirror.
const parallel = 4

// resolve finds every digest. It reports all failures, in the order of the lock file.
func (l locker) resolve(ctx context.Context, spec cluster.Spec, wanted []cluster.Artifact, was cluster.Lock) (cluster.Lock, error) {
	type job struct {
		resolution
		pin    *cluster.Pin
		result cluster.Digest
		err    error
	}
	var jobs []*job
	var errs []error
	lock := cluster.Lock{Artifacts: make([]cluster.Pin, len(wanted))}
	for i, a := range wanted {
		pin := &lock.Artifacts[i]
		pinned, _ := was.Find(a.Name)
		if a.Local {
			var err error
			if *pin, err = l.pinLocalAgent(spec, a, pinned); err != nil {
				errs = append(errs, err)
			}
			continue
		}
		*pin = cluster.Pin{Name: a.Name, Version: a.Version, URLs: a.URLs}
		if pinned.Version != a.Version || !slices.Equal(pinned.URLs, a.URLs) {
			pinned = cluster.Pin{}
		}
		for _, arch := range spec.Architectures() {
			if slices.Contains(a.Architectures, arch) {
				jobs = append(jobs, &job{pin: pin, resolution: resolution{source: l.source, artifact: a, arch: arch, pinned: pinned.For(arch), given: givenSum(spec, a, arch), check: l.check}})
			} else if !l.update && len(ownPins(spec.Agent.SHA256, pinned)) == 0 {
				pin.Set(arch, pinned.For(arch)) // earlier releases pinned the agent for every architecture
			}
		}
	}
	var group errgroup.Group
	group.SetLimit(parallel)
	l.source.progress.expect(len(jobs))
	for _, j := range jobs {
		group.Go(func() error {
			defer l.source.progress.begin(j.artifact.Name + " " + j.arch)()
			j.result, j.err = j.resolve(ctx)
			return nil
		})
	}
	_ = group.Wait() // each job holds its own error
	if err := ctx.Err(); err != nil {
		return cluster.Lock{}, err
	}
	for _, j := range jobs {
		for _, note := range j.notes {
			fmt.Fprintf(l.Err, "%s %s: %s\n", j.artifact.Name, j.arch, note)
		}
		if j.err != nil {
			errs = append(errs, fmt.Errorf("%s %s: %w", j.artifact.Name, j.arch, j.err))
		}
		j.pin.Set(j.arch, j.result)
	}
	if agent, ok := lock.Find(cluster.AgentArtifact); ok && len(errs) == 0 {
		errs = ownPins(spec.Agent.SHA256, agent)
	}
	if len(errs) > 0 {
		return cluster.Lock{}, explain(errs)
	}
	return lock, nil
}

// givenSum returns the sha256 that the cluster file specifies for an artifact, or "".
func givenSum(spec cluster.Spec, a cluster.Artifact, arch string) string {
	if a.Name != cluster.AgentArtifact {
		return ""
	}
	return spec.Agent.SHA256[arch]
}

// ownPins compares the agent's pin with spec.agent.sha256.
func ownPins(own map[string]string, pin cluster.Pin) (errs []error) {
	for _, arch := range []string{"amd64", "arm64"} {
		if sum := pin.For(arch).SHA256; own[arch] != "" && sum != "" && own[arch] != sum {
			errs = append(errs, cli.Exit(cli.Data, fmt.Errorf("agent %s: sha256 is %s, but the cluster file specifies %s (spec.agent.sha256.%s)", arch, sum, own[arch], arch)))
		}
	}
	return errs
}

// explain joins errors, with the highest exit code: a retry cannot fix a file that fails verification.
func explain(errs []error) error {
	var b strings.Builder
	b.WriteString("nothing was written:")
	code := cli.Failed
	for _, err := range errs {
		fmt.Fprintf(&b, "\n  %s", strings.ReplaceAll(err.Error(), "\n", "\n  "))
		code = max(code, cli.CodeOf(err))
	}
	return cli.Exit(code, errors.New(b.String()))
}
