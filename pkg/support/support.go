// Package support packs what a colleague needs to understand a server, without its secrets.
//
// Floor 2, for muster's own programs.
package support

import (
	"archive/tar"
	"bytes"
	"cmp"
	"compress/gzip"
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"net/url"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/layout"
)

// Files are the contents of an archive, by name.
type Files map[string][]byte

// copied are named one by one: a file that is added later stays out until somebody has read it.
var copied = []string{
	layout.Journal, layout.Device, layout.Members, layout.Marks, layout.Upgrade, layout.KubernetesUpgrade, layout.RuntimeUpgrade, layout.Turn, layout.Revoked, layout.Buried,
	layout.DirectoryPlan, layout.AnnouncePlan, layout.LinkPlan, layout.NetworkState, layout.FirewallState, layout.HostsPlan, "/etc/os-release", "/proc/version", "/proc/meminfo",
}

var commands = map[string]string{
	"addresses": "ip address", "routes": "ip route show table all", "rules": "ip rule", "disks": "df -h -x overlay -x tmpfs",
	"units": "systemctl list-units --all --no-pager muster* kube* containerd*",
}

var journals = map[string]int{"muster": 3000, "muster-*": 2000, "kubeadm-*": 1000, "kubelet": 1000, "containerd": 500}

// Server is what is packed.
type Server struct {
	Root     string
	Clusters []cluster.Cluster // the one that it runs by, then that of its user-data
	Run      func(ctx context.Context, name string, args ...string) ([]byte, error)
	// Firewall lists muster's nftables table. If it is nil, Collect runs nft.
	Firewall func(ctx context.Context) (string, error)
}

// Collect adds this server's files to some, and takes the secrets out of all. What cannot be read
// says so in its place.
func (s Server) Collect(ctx context.Context, files Files) Files {
	keep := func(name string, data []byte, err error) {
		const most = 1 << 20
		if err != nil {
			data = fmt.Appendf(data, "%v\n", err)
		}
		if len(data) > most { // from the start of a line, so that no secret is cut in two
			_, data, _ = bytes.Cut(data[len(data)-most:], []byte("\n"))
		}
		files[name] = data
	}
	for _, name := range copied {
		if data, err := os.ReadFile(filepath.Join(s.Root, name)); !errors.Is(err, fs.ErrNotExist) {
			keep("files"+name, data, err)
		}
	}
	for name, line := range commands {
		argv := strings.Fields(line)
		data, err := s.Run(ctx, argv[0], argv[1:]...)
		keep(name+".txt", data, err)
	}
	if s.Firewall != nil {
		table, err := s.Firewall(ctx)
		keep("firewall.txt", []byte(table), err)
	} else {
		table, err := s.Run(ctx, "nft", "list", "table", "inet", "muster")
		keep("firewall.txt", table, err)
	}
	for unit, lines := range journals {
		data, err := s.Run(ctx, "journalctl", "--no-pager", "--quiet", "--utc", "--output=short-iso-precise", "--lines="+strconv.Itoa(lines), "--unit="+unit)
		keep("journal/"+strings.Replace(unit, "*", "units", 1)+".log", data, err)
	}
	data, err := cluster.Marshal(cluster.Shown(s.Clusters[0]))
	keep("cluster.yaml", data, err)
	hide := strings.NewReplacer(s.secrets(files)...)
	for name, data := range files {
		files[name] = looksSecret.ReplaceAll([]byte(hide.Replace(string(data))), []byte("${1}${2}${4}"+cluster.Hidden+"${3}"))
	}
	return files
}

// looksSecret finds those that muster does not know: keys, tokens, and passwords in JSON or a URL.
var looksSecret = regexp.MustCompile(`("(?:md5|password)": ?")(?:[^"\\]|\\.)*|(://)[^/\s:@"]+:[^/\s@"]+(@)|((?:Bearer|Basic) )[\w.~+/=-]{8,}` +
	`|(?s:-----BEGIN [A-Z ]*PRIVATE KEY-----.*?(?:PRIVATE KEY-----|$))|\b[a-z0-9]{6}\.[a-z0-9]{16}\b|AGE-SECRET-KEY-\w+|\beyJ[\w-]+\.[\w-]+\.[\w-]+`)

var storedPassword = regexp.MustCompile(`(?:"(?:md5|password)": ?)("(?:[^"\\]|\\.)+")|secret"?: "?([\w+/=]+)`)

// secrets are pairs for a replacer: each secret as it is, and as programs write it.
func (s Server) secrets(files Files) (pairs []string) {
	known := files.seedTokens()
	for _, c := range s.Clusters {
		known = append(known, cluster.Secrets(c)...)
		if hook, err := url.Parse(c.Spec.Report.Webhook); err == nil {
			known = append(known, hook.Path)
		}
	}
	keys, _ := os.ReadFile(filepath.Join(s.Root, layout.Encryption)) // only control planes have any
	for _, m := range storedPassword.FindAllSubmatch(slices.Concat(files["files"+layout.Device], files["files"+layout.AnnouncePlan], keys), -1) {
		password := string(m[2])
		_ = json.Unmarshal(m[1], &password) // it is one of the two
		known = append(known, password)
	}
	var forms []string
	for _, secret := range known {
		if len(secret) >= 6 { // shorter ones are words; where they are stored, their key shows them
			inJSON, _ := json.Marshal(secret)
			forms = append(forms, secret, strings.Trim(string(inJSON), `"`), strings.Trim(strconv.Quote(secret), `"`), url.QueryEscape(secret), base64.StdEncoding.EncodeToString([]byte(secret)))
		}
	}
	slices.SortFunc(forms, func(a, b string) int { return cmp.Compare(len(b), len(a)) })
	for _, form := range forms {
		pairs = append(pairs, form, cluster.Hidden)
	}
	return pairs
}

// Pack writes a compressed tar.
func (f Files) Pack(now time.Time) ([]byte, error) {
	var b bytes.Buffer
	zipped := gzip.NewWriter(&b)
	archive := tar.NewWriter(zipped)
	for _, name := range slices.Sorted(maps.Keys(f)) {
		if err := archive.WriteHeader(&tar.Header{Name: name, Mode: 0o600, Size: int64(len(f[name])), ModTime: now}); err != nil {
			return nil, err
		}
		if _, err := archive.Write(f[name]); err != nil {
			return nil, err
		}
	}
	err := errors.Join(archive.Close(), zipped.Close())
	return b.Bytes(), err
}

// Add takes what another server packed, below a directory, whatever that calls its files.
func (f Files) Add(dir string, packed []byte) error {
	unzipped, err := gzip.NewReader(bytes.NewReader(packed))
	if err != nil {
		return err
	}
	for archive := tar.NewReader(io.LimitReader(unzipped, 32<<20)); ; {
		h, err := archive.Next()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err == nil && h.Size <= 8<<20 {
			f[dir+path.Clean("/"+h.Name)], err = io.ReadAll(archive)
		}
		if err != nil {
			return err
		}
	}
}
