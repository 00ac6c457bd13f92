package main

import (
	"bytes"
	"context"
	"fmt"
	"path"
	"regexp"
	"strings"

	"github.com/mustermetal/muster/cmd/userdata/internal/remote"
	"github.com/mustermetal/muster/pkg/cli"
	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/input"
)

// bundle is a cluster file with the files that bootstrap apply reads next to it. They are sent as
// written, so that an older agent is not given the defaults of a newer userdata.
type bundle struct {
	cluster cluster.Cluster
	name    string
	files   map[string][]byte // by path, relative to the cluster file
}

// controlPlaneSetting matches the warnings that can predict a rollback. They are not errors for a running
// cluster, because earlier releases accepted such files.
var controlPlaneSetting = regexp.MustCompile(`^spec\.kubernetes\.(apiServer|controllerManager|scheduler|etcd|featureGates|audit|oidc)`)

func readBundle(s cli.Streams, file, lockFile string) (bundle, error) {
	name, data, err := readCluster(s, file)
	if err != nil {
		return bundle{}, err
	}
	lock, locked, problems, err := loadLock(file, lockFile)
	if err != nil {
		return bundle{}, err
	}
	b, read := bundle{files: map[string][]byte{}}, input.Included(file)
	beside := cluster.Beside{Read: func(name string) ([]byte, error) {
		content, err := read(name)
		b.files[path.Join(".", name)] = content
		return content, err
	}}
	if locked && cluster.Err(problems) == nil {
		beside.Lock = &lock
	}
	c, more := cluster.ParseSpec(name, data, beside) // refuses a file that contains the secret
	if problems = append(problems, more...); cluster.Err(problems) != nil {
		show(s.Err, problems)
		return b, errReported
	}
	for _, p := range problems {
		if controlPlaneSetting.MatchString(p.Path) {
			show(s.Err, []cluster.Problem{p})
		}
	}
	if len(problems) > 0 { // every kubelet setting has a warning, which would bury the changes
		fmt.Fprintf(s.Err, "note: %s has %s; see userdata check --join\n", name, count(len(problems), "warning"))
	}
	stem := "cluster"
	for b.files[stem+".yaml"] != nil || b.files[stem+".lock.yaml"] != nil { // an add-on can have either name
		stem += "_"
	}
	b.cluster, b.name = c, stem+".yaml"
	b.files[b.name] = data
	if locked {
		b.files[stem+".lock.yaml"], err = input.ReadDocument(lockPath(file, lockFile))
	}
	return b, err
}

// upload returns the cluster file's path on the server. It is nested deeply enough to keep
// references to parent directories inside the session's directory.
func (b bundle) upload(ctx context.Context, session *remote.Session) (string, error) {
	depth := 0
	for name := range b.files {
		depth = max(depth, strings.Count(name, "../"))
	}
	dir := strings.Repeat(".muster/", depth)
	for name, data := range b.files {
		if err := session.Upload(ctx, path.Join(dir, name), bytes.NewReader(data), int64(len(data))); err != nil {
			return "", err
		}
	}
	return dir + b.name, nil
}
