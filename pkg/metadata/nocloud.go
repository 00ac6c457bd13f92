package metadata

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"strings"

	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/shape"
)

// noCloudService is a seed that some web server has.
func noCloudService(base string) service {
	return service{files: []file{
		{name: "meta-data", path: seedPath(base, "meta-data")},
		{name: "network-config", path: seedPath(base, "network-config"), optional: true},
	}}
}

// seeds are the directories in which cloud-init looks for a NoCloud seed.
var seeds = []string{"var/lib/cloud/seed/nocloud", "var/lib/cloud/seed/nocloud-net"}

// noCloud reads a seed as cloud-init does. What arguments of the kernel say counts before
// what the seed says; where there are such, cloud-init's own copy has it all.
func noCloud(m Machine) fetcher {
	return func(ctx context.Context) (found, error) {
		values := seedArguments(m.Root)
		if len(values) > 0 {
			if f, ok := keptSeed(m.Root); ok {
				return f, nil
			}
		}
		var f found
		var err error
		if from := values["seedfrom"]; from != "" {
			f, err = seedFrom(ctx, m, expanded(m.Root, from))
		} else {
			f, err = m.localSeed(ctx)
		}
		if err != nil {
			return f, err
		}
		if f = f.withArguments(values); len(f.docs) == 0 {
			err = errors.New("metadata: no NoCloud seed found in /var/lib/cloud/seed/nocloud, on the kernel command line, or in cloud-init's instance data (" + instanceData + "); if the seed is on a web server, set spec.metadata.url")
		}
		return f, err
	}
}

func keptSeed(root fs.FS) (found, bool) {
	k, ok := readKept(root)
	if !ok {
		return found{}, false
	}
	return k.documents("meta-data", "", "nocloud", "lxd") // it says lxd in a container
}

// localSeed is in a seed directory, in what cloud-init kept of a drive labelled CIDATA, or
// on the drive; no documents where there is none.
func (m Machine) localSeed(ctx context.Context) (found, error) {
	for _, dir := range seeds {
		f, err := readFiles(m.Root, dir, "meta-data", "network-config")
		if err != nil || len(f.docs) > 0 {
			return f, err
		}
	}
	if f, ok := keptSeed(m.Root); ok {
		return f, nil
	}
	return m.readDrive(ctx, cluster.PlatformNoCloud, "", "meta-data", "network-config")
}

// seedFrom reads the seed that an argument names, on a web server or on this one.
func seedFrom(ctx context.Context, m Machine, from string) (found, error) {
	scheme, rest, _ := strings.Cut(from, "://")
	switch {
	case scheme == "http" || scheme == "https":
		s := noCloudService(from)
		s.http = m.HTTP
		return s.fetch(ctx)
	case scheme == "file":
		from = rest
	case !strings.HasPrefix(from, "/"):
		return found{}, fmt.Errorf("metadata: the kernel command line specifies the seed %q, which only cloud-init can read, but cloud-init has not saved a copy yet; see cloud-init status --long", from)
	}
	f := found{docs: shape.Documents{}}
	for i, name := range []string{"meta-data", "network-config"} {
		file := path.Clean(seedPath(from, name))
		b, err := readLimited(m.Root, strings.TrimPrefix(file, "/"))
		if err != nil && i == 0 {
			return f, fmt.Errorf("metadata: reading the seed from the kernel command line: %w", err)
		}
		if err == nil {
			f.docs[name], f.from = b, append(f.from, file)
		}
	}
	return f, nil
}
