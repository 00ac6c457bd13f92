package main

import (
	"context"
	"crypto/sha256"
	_ "embed"
	"encoding/hex"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"text/template"
	"time"

	"github.com/mustermetal/muster/images"
	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/test/mirror"
	"github.com/mustermetal/muster/test/rig"
	"github.com/mustermetal/muster/test/rig/machine"
)

// bareTimeout allows for five copies of everything at the mirror's rate.
const bareTimeout = 30 * time.Minute

// site is the content of the mirror, and the cluster that pins it.
type site struct {
	root string // the mirror's document root
	spec rig.Cluster
	lock []byte
	pins []cluster.Pin // without the agent
	size int64         // of one copy of pins
}

// bare compares muster and the script on servers that have only Debian and cloud-init, and
// download everything from one slow mirror.
func (b *bench) bare(ctx context.Context) (results []result, err error) {
	dir := b.dir + "-mirror"
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	s, err := b.newSite(ctx, dir)
	if err != nil {
		return nil, err
	}
	var ratios, copies []float64
	for pair := range b.pairs {
		agents, sent, err := b.formBare(ctx, s, contender{name: "agents", after: drawTimeline, add: func(ctx context.Context, r *rig.Rig) error {
			if err := os.WriteFile(r.LockFile(), s.lock, 0o644); err != nil {
				return err
			}
			_, err := r.AddCluster(ctx, b.userdata, s.spec)
			return err
		}})
		if err != nil {
			return nil, err
		}
		script, sentToScript, err := b.formBare(ctx, s, contender{name: "script", scripted: true, add: func(_ context.Context, r *rig.Rig) error { return b.addScripted(r, s.pins) }})
		if err != nil {
			return nil, err
		}
		ratios, copies = append(ratios, b.compare(pair, agents, script)), append(copies, sent)
		fmt.Printf("  copies of the %d MB that the mirror sent: %.2f to the agents (including each server's agent binary), %.2f to the script\n", s.size/1e6, sent, sentToScript)
	}
	return []result{
		{fmt.Sprintf("%d+%d bare, %d Mbit/s mirror, until all are Ready and a Service answers, agents / script, median of %d", b.controlPlanes, b.workers, mirrorMbits, b.pairs), median(ratios), 0.5, ""},
		{"sent by the mirror to the agents, including each server's agent binary", median(copies), 1.5, "copies"},
	}, nil
}

// formBare forms one cluster, and also returns how many copies of the artifacts the mirror sent.
func (b *bench) formBare(ctx context.Context, s site, c contender) (f formed, copies float64, err error) {
	m := &slowMirror{root: s.root}
	defer func() { err = errors.Join(err, m.stop(ctx)) }()
	add := c.add
	c.add = func(ctx context.Context, r *rig.Rig) error {
		if err := m.start(ctx, r.ToR().Netns()); err != nil {
			return err
		}
		return add(ctx, r)
	}
	c.name, c.timeout = c.name+"-bare", bareTimeout
	c.image = rig.Image{Lower: b.image.Lower[len(b.image.Lower)-1:]} // Debian
	f, err = b.cluster(ctx, c)
	return f, float64(m.sent.Load()) / float64(s.size), err
}

// newSite fills a mirror below dir with the agent and the test image's programs and container
// images, and pins them with userdata lock.
func (b *bench) newSite(ctx context.Context, dir string) (site, error) {
	s := site{root: filepath.Join(dir, mirrorAddress.String()), spec: b.spec()} // lock --from expects the host in the path
	base := "http://" + mirrorAddress.String()
	if err := errors.Join(os.RemoveAll(dir), mirror.Lay(s.root, b.image.Lower)); err != nil {
		return s, err
	}
	files, err := images.Archives(ctx, images.Options{Cache: b.cache, Agent: b.agent, Log: os.Stderr})
	if err != nil {
		return s, err
	}
	var archives []string
	for _, file := range files {
		name, _, _ := strings.Cut(filepath.Base(file), "_")
		if err := os.Symlink(file, filepath.Join(s.root, name+".tar")); err != nil {
			return s, err
		}
		archives = append(archives, fmt.Sprintf(`{name: %s, urls: ["%s/%s.tar"]}`, name, base, name))
	}
	agent, err := os.ReadFile(b.agent)
	if err != nil {
		return s, err
	}
	if err := mirror.Put(filepath.Join(s.root, "bootstrap"), agent, "bootstrap.sha256"); err != nil {
		return s, err
	}
	sum := sha256.Sum256(agent)
	s.spec.AgentSHA256, s.spec.AgentURL = hex.EncodeToString(sum[:]), base+"/bootstrap"
	s.spec.Artifacts = fmt.Sprintf(`{mirrors: ["%s"], architectures: [%s], versions: %s, images: [%s]}`, base, runtime.GOARCH, mirror.Versions, strings.Join(archives, ", "))
	text, err := rig.ClusterFile(s.spec)
	if err != nil {
		return s, err
	}
	clusterFile, lockFile := filepath.Join(dir, "cluster.yaml"), filepath.Join(dir, "cluster.lock.yaml")
	if err := os.WriteFile(clusterFile, text, 0o644); err != nil {
		return s, err
	}
	if _, err := machine.Output(ctx, b.userdata, "lock", "-f", clusterFile, "--lock", lockFile, "--from", dir); err != nil {
		return s, err
	}
	if s.lock, err = os.ReadFile(lockFile); err != nil {
		return s, err
	}
	lock, problems := cluster.ParseLock(lockFile, s.lock)
	if len(problems) > 0 {
		return s, fmt.Errorf("reading %s: %v", lockFile, problems)
	}
	for _, p := range lock.Artifacts {
		if p.Name != cluster.AgentArtifact {
			s.pins, s.size = append(s.pins, p), s.size+p.For(runtime.GOARCH).Size
		}
	}
	return s, nil
}

//go:embed download.sh
var downloadScript string

var downloadTemplate = template.Must(template.New("download.sh").Parse(downloadScript))

// downloads returns the script that installs pins on a bare server.
func downloads(pins []cluster.Pin) ([]byte, error) {
	type file struct{ Name, URL, SHA256 string }
	var files struct{ Programs, Archives []file }
	for _, p := range pins {
		f := file{p.Name, strings.ReplaceAll(p.URLs[0], "ARCH", runtime.GOARCH), p.For(runtime.GOARCH).SHA256}
		if strings.HasPrefix(p.Name, cluster.ImageArtifact("")) {
			files.Archives = append(files.Archives, f)
		} else {
			files.Programs = append(files.Programs, f)
		}
	}
	var out strings.Builder
	err := downloadTemplate.Execute(&out, files)
	return []byte(out.String()), err
}
