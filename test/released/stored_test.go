package released

import (
	"errors"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/mustermetal/muster/pkg/announce"
	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/durable"
	"github.com/mustermetal/muster/pkg/election"
	"github.com/mustermetal/muster/pkg/identity"
	"github.com/mustermetal/muster/pkg/layout"
	"github.com/mustermetal/muster/pkg/metadata"
	"github.com/mustermetal/muster/pkg/plan"
	"github.com/mustermetal/muster/pkg/upgrade"
)

// Each reader gets the file of each server that has one. Where today's program would write
// the same file it must come to the same bytes: nothing was lost, nothing added that the
// release, which reads strictly, would refuse.
func TestStoredOpens(t *testing.T) {
	for _, r := range All {
		if !r.HasServers() {
			continue
		}
		for i, name := range Servers {
			t.Run(r.String()+"/"+name, func(t *testing.T) {
				dir := unpack(t, r, name)
				at := func(path string) string { return filepath.Join(dir, path) }
				c := openCluster(t, r, readFile(t, at(layout.ClusterFile)))
				if env := c.Spec.Agent.FetchEnv(); env != string(readFile(t, at(layout.FetchEnv))) {
					t.Errorf("%s would be written as\n%s", layout.FetchEnv, env)
				}
				openDevice(t, readFile(t, at(layout.Device)), name, i)
				inst := openState(t, r, at(layout.Elect), c, name)
				openJournal(t, r, at(layout.Journal), name)
				openCertificates(t, r, at(layout.PKI), inst)
				for _, path := range r.onServers {
					t.Run(filepath.Base(path), func(t *testing.T) {
						open, ok := serverReaders[path]
						if !ok {
							t.Fatalf("serverReaders has no reader for %s", path)
						}
						open(t, server{r, name, inst, dir}, readFile(t, at(path)))
					})
				}
			})
		}
	}
}

// TestFilesAreListed keeps the table of releases and testdata in step.
func TestFilesAreListed(t *testing.T) {
	for _, r := range All {
		entries, err := stored.ReadDir("testdata/" + r.String() + "/files")
		if err != nil {
			t.Fatal(err)
		}
		var names []string
		for _, e := range entries {
			names = append(names, e.Name())
		}
		if diff := cmp.Diff(slices.Sorted(slices.Values(r.files)), names); diff != "" {
			t.Errorf("files of %s (-table +testdata):\n%s", r, diff)
		}
	}
}

// eachFile runs a subtest for every release that stored a file of that name.
func eachFile(t *testing.T, name string, open func(t *testing.T, r Release, data []byte)) {
	t.Helper()
	releases := slices.DeleteFunc(slices.Clone(All), func(r Release) bool { return !slices.Contains(r.files, name) })
	if len(releases) == 0 {
		t.Fatalf("no release lists %s", name)
	}
	for _, r := range releases {
		t.Run(r.String(), func(t *testing.T) {
			data, err := r.File(name)
			if err != nil {
				t.Fatal(err)
			}
			open(t, r, data)
		})
	}
}

func unpack(t *testing.T, r Release, server string) string {
	t.Helper()
	dir := t.TempDir()
	if err := r.Unpack(server, dir); err != nil {
		t.Fatal(err)
	}
	return dir
}

func openCluster(t *testing.T, r Release, data []byte) cluster.Cluster {
	t.Helper()
	c, problems := cluster.ParseServer("cluster.yaml", data)
	if err := cluster.Err(problems); err != nil {
		t.Fatal(err)
	}
	again, err := cluster.Marshal(c)
	if diff := cmp.Diff(string(data), string(again)); err != nil || diff != "" {
		t.Errorf("the cluster file would be written otherwise (%v; -stored +today):\n%s", err, diff)
	}
	if c.Spec.ID != r.id || c.Spec.Servers.Expect != 5 || c.Spec.Ports.Directory != 9763 || len(c.Secret.Reveal()) != 44 {
		t.Errorf("the cluster file is read as %+v", c)
	}
	return c
}

func openDevice(t *testing.T, data []byte, name string, i int) {
	t.Helper()
	d, err := metadata.Unmarshal(data)
	if err != nil {
		t.Fatal(err)
	}
	again, err := metadata.Marshal(d)
	if diff := cmp.Diff(string(data), string(again)); err != nil || diff != "" {
		t.Errorf("the metadata would be written otherwise (%v; -stored +today):\n%s", err, diff)
	}
	address := netip.MustParsePrefix(fmt.Sprintf("10.66.0.%d/31", 3+2*i))
	if d.Hostname != name || len(d.Addresses) != 1 || d.Addresses[0].Prefix != address || len(d.BGPNeighbors[0].PeerIPs) != 2 {
		t.Errorf("the metadata are read as %+v", d)
	}
}

// openState returns the instance. A hash of the cluster file that were another one today
// would take the server's vote away.
func openState(t *testing.T, r Release, dir string, c cluster.Cluster, name string) string {
	t.Helper()
	found, err := durable.Read(dir)
	if err != nil || found.Origin != durable.Loaded {
		t.Fatalf("the fence's state is %s: %s (%v)", found.Origin, found.Text, err)
	}
	s := found.State
	if hash := election.FromSpec(c.Spec).Hash(); s.Config != hash {
		t.Errorf("its vote is for the configuration %s, today the same file has %s", s.Config, hash)
	}
	again, err := election.EncodeState(*s)
	var slots []string
	for _, slot := range []string{"state.a", "state.b"} {
		data, err := os.ReadFile(filepath.Join(dir, slot))
		if err != nil {
			t.Fatal(err)
		}
		slots = append(slots, string(data))
	}
	if err != nil || !slices.Contains(slots, string(again)) {
		t.Errorf("the state would be written as neither slot: %v\n%s", err, again)
	}
	decided := s.Decided()
	if len(decided) != 2 || decided[0].Leader.Name != r.founder || decided[1].Kind != election.Go || s.GoMarker != (name == r.founder) ||
		s.Sealed != (election.Sealed{CAHash: r.ca, Endpoint: "147.75.194.92:6443", Closed: true}) {
		t.Errorf("the state is read as %+v", s)
	}
	return s.Inst
}

func openJournal(t *testing.T, r Release, path, name string) {
	t.Helper()
	entries, err := durable.ReadJournal(path)
	if err != nil {
		t.Fatal(err)
	}
	var got []string
	for _, e := range entries {
		got = append(got, e.Step+" "+string(e.Event))
	}
	want := []string{"role-control-plane done", "kubeadm-join start", "kubeadm-join done"}
	switch name {
	case r.founder:
		want = []string{"role-control-plane done", "kubeadm-init start", "kubeadm-init done", "sealed done"}
	case "w1", "w2":
		want[0] = "role-worker done"
	}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("the journal (-want +got):\n%s", diff)
	}
}

// openCertificates holds the authorities against the decree, and the server's own against
// its instance.
func openCertificates(t *testing.T, r Release, dir, inst string) {
	t.Helper()
	leaf, err := os.ReadFile(filepath.Join(dir, "agent.crt"))
	if err != nil {
		t.Fatal(err)
	}
	cert, err := identity.ParseCertificate(leaf)
	if err != nil || !strings.Contains(fmt.Sprint(cert.URIs, cert.DNSNames, cert.Subject), inst) {
		t.Errorf("the agent's certificate is not one of instance %s: %v", inst, err)
	}
	pem, err := os.ReadFile(filepath.Join(dir, "kubernetes/ca.crt"))
	if errors.Is(err, os.ErrNotExist) {
		return // a worker
	}
	if err != nil {
		t.Fatal(err)
	}
	if err := plan.PinnedCA(pem, r.ca); err != nil {
		t.Error(err)
	}
}

func TestMessageOpens(t *testing.T) { eachFile(t, "fence-message.json", openMessage) }

func openMessage(t *testing.T, _ Release, data []byte) {
	m, err := election.DecodeMessage([]byte(strings.TrimSpace(string(data))))
	if err != nil {
		t.Fatal(err)
	}
	again, err := election.EncodeMessage(m)
	if diff := cmp.Diff(string(data), string(again)+"\n"); err != nil || diff != "" {
		t.Errorf("it would be sent otherwise (%v; -released +today):\n%s", err, diff)
	}
	if m.Kind != election.MsgPromise || m.Accepted.Round != 3 || m.Value.Kind != election.Go {
		t.Errorf("the message is read as %+v", m)
	}
}

// The speaker of the release goes on while agents are exchanged, and reads what today's
// agent writes.
func TestAnnouncementOpens(t *testing.T) { eachFile(t, "announce.json", openAnnouncement) }

func openAnnouncement(t *testing.T, _ Release, data []byte) {
	p := readAnnouncement(t, data)
	if p.Peers[0].AS != 65530 || p.Peers[0].Password != "s3cret-s3cret" || p.Prefixes[0].String() != "147.75.40.8/32" {
		t.Errorf("the plan is read as %+v", p)
	}
}

func readAnnouncement(t *testing.T, data []byte) plan.Announcement {
	t.Helper()
	path := filepath.Join(t.TempDir(), "announce.json")
	if err := os.WriteFile(path, data, 0o600); err != nil {
		t.Fatal(err)
	}
	p, err := announce.ReadPlan(path)
	if err != nil {
		t.Fatal(err)
	}
	again, err := announce.MarshalPlan(p)
	if diff := cmp.Diff(string(data), string(again)); err != nil || diff != "" {
		t.Errorf("it would be written otherwise (%v; -released +today):\n%s", err, diff)
	}
	return p
}

func TestUpgradeOpens(t *testing.T) { eachFile(t, "upgrade.json", openUpgrade) }

func openUpgrade(t *testing.T, _ Release, data []byte) {
	dir := t.TempDir()
	path, again := filepath.Join(dir, "upgrade.json"), filepath.Join(dir, "again.json")
	if err := os.WriteFile(path, data, 0o600); err != nil {
		t.Fatal(err)
	}
	o, err := upgrade.Read(path)
	if err != nil {
		t.Fatal(err)
	}
	if o.Stage != upgrade.Kept || !strings.HasPrefix(o.To, "4e31b126") || !strings.Contains(o.Env, o.To) || o.Since.Year() != 2026 {
		t.Errorf("the exchange is read as %+v", o)
	}
	err = o.Write(again, os.WriteFile)
	written, read := os.ReadFile(again)
	if diff := cmp.Diff(string(data), string(written)); err != nil || read != nil || diff != "" {
		t.Errorf("it would be written otherwise (%v, %v; -released +today):\n%s", err, read, diff)
	}
}
