package machine

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/fstest"
	"time"

	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/device"
	"github.com/mustermetal/muster/pkg/durable"
	"github.com/mustermetal/muster/pkg/election"
	"github.com/mustermetal/muster/pkg/layout"
	"github.com/mustermetal/muster/pkg/metadata"
)

// metadataService gives a document, or breaks.
type metadataService struct {
	*httptest.Server
	answer atomic.Pointer[http.HandlerFunc]
}

func newMetadataService(t *testing.T) *metadataService {
	t.Helper()
	m := &metadataService{}
	m.Server = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { (*m.answer.Load())(w, r) }))
	t.Cleanup(m.Close)
	return m
}

func (m *metadataService) give(answer http.HandlerFunc) { m.answer.Store(&answer) }

// owner is the server that the document describes.
func owner() metadata.Machine {
	return metadata.Machine{Facts: func() (metadata.Facts, error) {
		return metadata.Facts{
			Hardware: device.Hardware{MACs: []string{"68:05:ca:b8:f1:f8"}},
			Links:    []device.Link{{Name: "bond0", Own: true, Addresses: []netip.Prefix{netip.MustParsePrefix("10.66.142.17/31")}}},
		}, nil
	}}
}

func document(t *testing.T) []byte {
	t.Helper()
	data, err := os.ReadFile("../../pkg/shape/testdata/packet/equinix-ibx-ny5-2021-bgp-eip.json")
	if err != nil {
		t.Fatal(err)
	}
	return data
}

// TestPlatform: the first boot asks until the document is good; a later one
// takes the copy when the service is down, slow, or says less than before.
func TestPlatform(t *testing.T) {
	service := newMetadataService(t)
	whole := document(t)
	good := func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write(whole) }
	requireBGP := true
	var logged bytes.Buffer
	p := platform{file: filepath.Join(t.TempDir(), "device.json"), timeout: time.Second, machine: owner(), log: slog.New(slog.NewTextHandler(&logged, nil))}
	p.cluster.Spec = cluster.Spec{Platform: cluster.PlatformPacket,
		MetadataSource: cluster.MetadataSource{URL: service.URL, RequireBGP: &requireBGP, Deadline: 30 * time.Second}}

	// Nothing yet: every attempt is reported, then the document comes.
	asked := 0
	service.give(func(w http.ResponseWriter, r *http.Request) {
		if asked++; asked == 1 {
			http.Error(w, "not yet", http.StatusInternalServerError)
			return
		}
		good(w, r)
	})
	var reported []error
	first, err := p.Device(t.Context(), func(err error) { reported = append(reported, err) })
	if err != nil || first.ID == "" || len(first.BGPNeighbors) == 0 {
		t.Fatalf("%+v, %v", first, err)
	}
	if len(reported) != 1 || !strings.Contains(reported[0].Error(), "500") {
		t.Errorf("reported %v, expected the failed attempt", reported)
	}
	info, err := os.Stat(p.file)
	if err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("the copy holds MD5 passwords: mode %v, %v", info.Mode(), err)
	}

	for name, answer := range map[string]http.HandlerFunc{
		"down":      func(w http.ResponseWriter, _ *http.Request) { http.Error(w, "down", http.StatusBadGateway) },
		"truncated": func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write(whole[:len(whole)/2]) },
		"without BGP": func(w http.ResponseWriter, _ *http.Request) {
			_, _ = w.Write(bytes.Replace(whole, []byte(`"bgp_neighbors"`), []byte(`"was_bgp_neighbors"`), 1))
		},
		"of another server": func(w http.ResponseWriter, _ *http.Request) {
			_, _ = w.Write(bytes.ReplaceAll(whole, []byte("68:05:ca:"), []byte("68:05:cb:")))
		},
		"silent": silent,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			silent := newMetadataService(t)
			silent.give(answer)
			q := p
			q.cluster.Spec.MetadataSource.URL = silent.URL
			q.log = slog.New(slog.DiscardHandler)
			began := time.Now()
			d, err := q.Device(t.Context(), func(error) {})
			if err != nil || d.ID != first.ID || len(d.BGPNeighbors) == 0 {
				t.Errorf("%+v, %v; expected the copy", d, err)
			}
			if took := time.Since(began); took > p.timeout+5*time.Second {
				t.Errorf("a formed node waited %s for metadata", took)
			}
		})
	}
}

// TestPlatformDamagedCopy: a copy that cannot be read is no copy; one that is told to
// stop does not pretend to have a device.
func TestPlatformDamagedCopy(t *testing.T) {
	service := newMetadataService(t)
	whole := document(t)
	service.give(func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write(whole) })
	var logged bytes.Buffer
	p := platform{file: filepath.Join(t.TempDir(), "device.json"), timeout: time.Second, machine: owner(), log: slog.New(slog.NewTextHandler(&logged, nil))}
	p.cluster.Spec = cluster.Spec{Platform: cluster.PlatformPacket, MetadataSource: cluster.MetadataSource{URL: service.URL, Deadline: 20 * time.Second}}
	if err := os.WriteFile(p.file, []byte("zeros"), 0o600); err != nil {
		t.Fatal(err)
	}
	d, err := p.Device(t.Context(), func(error) {})
	if err != nil || d.ID == "" {
		t.Errorf("%+v, %v", d, err)
	}
	if !strings.Contains(logged.String(), "delete it to fetch it again from the metadata service") {
		t.Errorf("the log does not say that the copy was damaged: %s", &logged)
	}
	if again, err := readDevice(p.file); err != nil || again == nil || again.ID != d.ID {
		t.Errorf("the copy was not written anew: %v, %v", again, err)
	}

	service.give(silent)
	ctx, stop := context.WithTimeout(t.Context(), 50*time.Millisecond)
	defer stop()
	if _, err := p.Device(ctx, func(error) {}); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("told to stop: %v", err)
	}
}

// TestPlatformClone: a disk that was copied to another machine brings the copy of the
// metadata along, and the service is down.
func TestPlatformClone(t *testing.T) {
	service := newMetadataService(t)
	whole := document(t)
	service.give(func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write(whole) })
	p := platform{file: filepath.Join(t.TempDir(), "device.json"), timeout: time.Second, machine: owner(), log: slog.New(slog.DiscardHandler)}
	p.cluster.Spec = cluster.Spec{Platform: cluster.PlatformPacket, MetadataSource: cluster.MetadataSource{URL: service.URL, Deadline: time.Second}}
	if _, err := p.Device(t.Context(), func(error) {}); err != nil {
		t.Fatal(err)
	}
	service.give(func(w http.ResponseWriter, _ *http.Request) { http.Error(w, "down", http.StatusBadGateway) })
	p.machine.Facts = func() (metadata.Facts, error) {
		return metadata.Facts{Hardware: device.Hardware{MACs: []string{"68:05:ca:00:00:01"}}}, nil
	}
	if d, err := p.Device(t.Context(), func(error) {}); err == nil || !strings.Contains(err.Error(), "no usable metadata after") {
		t.Errorf("another machine is taken for %s: %v", d.Hostname, err)
	}
}

// TestPlatformFullDisk: a formed node comes back although no newer copy can be
// kept; the first boot says that it cannot.
func TestPlatformFullDisk(t *testing.T) {
	service := newMetadataService(t)
	whole := document(t)
	service.give(func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write(whole) })
	var logged bytes.Buffer
	// A name that leaves no room for the one of the temporary file.
	p := platform{file: filepath.Join(t.TempDir(), strings.Repeat("d", 250)), timeout: time.Second, machine: owner(), log: slog.New(slog.NewTextHandler(&logged, nil))}
	p.cluster.Spec = cluster.Spec{Platform: cluster.PlatformPacket, MetadataSource: cluster.MetadataSource{URL: service.URL, Deadline: 20 * time.Second}}
	d, err := p.Device(t.Context(), func(error) {})
	if err == nil || !strings.Contains(err.Error(), "write "+p.file) {
		t.Errorf("the first boot: %v", err)
	}
	data, err := metadata.Marshal(d)
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(p.file, data, 0o600); err != nil {
		t.Fatal(err)
	}
	if again, err := p.Device(t.Context(), func(error) {}); err != nil || again.ID != d.ID || !strings.Contains(logged.String(), "cannot update the cached copy") {
		t.Errorf("%+v, %v; logged %s", again, err, &logged)
	}
}

// TestMachineFacts: what this machine knows of itself.
func TestMachineFacts(t *testing.T) {
	f, err := machineFacts()
	if err != nil {
		t.Fatal(err)
	}
	lo := slices.IndexFunc(f.Links, func(l device.Link) bool { return l.Name == "lo" })
	if f.Hostname == "" || lo < 0 || f.Links[lo].Own {
		t.Errorf("%+v, expected a hostname, and lo as no link of its own", f)
	}
}

// releasedCopy is a device.json as the first release wrote it, of a server that it took by
// the name of the provisioner's object and by the address on its storage network.
const releasedCopy = `{
  "version": 1,
  "device": {
    "id": "u-7",
    "hostname": "rack1-u7",
    "addresses": [
      {"prefix": "10.50.0.9/24", "gateway": "", "public": false},
      {"prefix": "10.99.0.9/24", "gateway": "10.99.0.1", "public": false}
    ],
    "platform": "openstack"
  }
}
`

// TestMemberStays: a member that another rule called otherwise, and found elsewhere, keeps
// its name and address when its agent is exchanged, and after reboots; one that is none,
// and a copy of its disk, go by the rule of today.
func TestMemberStays(t *testing.T) {
	const mac, drive = "52:54:00:00:00:01", "config-drive/openstack/latest/"
	machineOf := func(mac string) metadata.Machine {
		return metadata.Machine{
			Root: fstest.MapFS{drive + "meta_data.json": {Data: []byte(`{"uuid":"u-7","name":"rack1-u7","local-hostname":"cp1"}`)}},
			Facts: func() (metadata.Facts, error) {
				return metadata.Facts{Hostname: "cp1", Hardware: device.Hardware{MACs: []string{mac}}, Links: []device.Link{
					{Name: "eno1", Own: true, Addresses: []netip.Prefix{netip.MustParsePrefix("10.50.0.9/24")}},
					{Name: "eno2", Own: true, Addresses: []netip.Prefix{netip.MustParsePrefix("10.99.0.9/24")}, Defaults: []netip.Addr{netip.MustParseAddr("10.99.0.1")}},
				}}, nil
			},
		}
	}
	role := func(step string) string {
		return `{"time":"2026-12-18T02:17:56Z","boot":"b","step":"` + step + `","event":"done"}` + "\n"
	}
	for _, tt := range []struct {
		name, journal, leader, mac, want string
	}{
		{"a control plane", role("role-control-plane"), "", mac, "rack1-u7 at 10.50.0.9"},
		{"a worker", role("role-worker"), "", mac, "rack1-u7 at 10.50.0.9"},
		{"the leader, before GO", "", id("a"), mac, "rack1-u7 at 10.50.0.9"},
		{"one that waits for others", "", id("b"), mac, "cp1 at 10.99.0.9"},
		{"a copied disk", role("role-control-plane"), "", "52:54:00:00:00:02", "cp1 at 10.99.0.9"},
	} {
		root := t.TempDir()
		state := election.State{Seq: 1, SpecID: trustSpec, Config: strings.Repeat("a", 64), N: 3, Inst: id("a"), Hardware: election.Hardware{HW: id("c"), MACs: []string{mac}}}
		if tt.leader != "" {
			ca := "sha256:" + strings.Repeat("a", 64)
			leader := election.Leader{Inst: tt.leader, HW: id("c"), Name: "rack1-u7", Address: netip.MustParseAddr("10.50.0.9"), CAHash: ca, AgentCAHash: ca}
			state.Slots = []election.Slot{{Decided: election.Value{Kind: election.Lead, Leader: leader}}}
		}
		store, err := durable.Open(filepath.Join(root, layout.Elect), true)
		if err != nil {
			t.Fatal(err)
		}
		if err := store.Save(state); err != nil {
			t.Fatal(err)
		}
		file := filepath.Join(root, layout.Device)
		if err := errors.Join(os.WriteFile(file, []byte(releasedCopy), 0o600), os.WriteFile(filepath.Join(root, layout.Journal), []byte(tt.journal), 0o600)); err != nil {
			t.Fatal(err)
		}
		p := platform{file: file, timeout: time.Second, machine: machineOf(tt.mac), log: slog.New(slog.DiscardHandler),
			member: func(h device.Hardware) bool { return isMember(root, h) }}
		p.cluster.Spec.Platform = cluster.PlatformOpenStack
		for boot := range 3 {
			d, err := p.Device(t.Context(), func(err error) { t.Errorf("%s: %v", tt.name, err) })
			own, _ := d.Private(4)
			if got := d.Hostname + " at " + own.Prefix.Addr().String(); err != nil || got != tt.want {
				t.Errorf("%s, boot %d: %s, %v; want %s", tt.name, boot, got, err, tt.want)
			}
		}
	}
}

// silent never answers. To return would be a 200, which a caller that leaves may still read.
func silent(_ http.ResponseWriter, r *http.Request) {
	<-r.Context().Done()
	panic(http.ErrAbortHandler)
}

func TestPlatformIgnoresTheCopyDuringATrial(t *testing.T) {
	service := newMetadataService(t)
	whole := document(t)
	service.give(func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write(whole) })
	p := platform{onTrial: true, file: filepath.Join(t.TempDir(), "device.json"), timeout: time.Second, machine: owner(), log: slog.New(slog.DiscardHandler)}
	p.cluster.Spec = cluster.Spec{Platform: cluster.PlatformPacket, MetadataSource: cluster.MetadataSource{URL: service.URL, Deadline: 30 * time.Second}}
	d, err := p.Device(t.Context(), func(error) {})
	if _, statErr := os.Stat(p.file); err != nil || statErr == nil {
		t.Fatalf("expected metadata but no copy: %v, %v", err, statErr)
	}

	if err := p.store(d); err != nil {
		t.Fatal(err)
	}
	service.give(http.NotFound)
	p.cluster.Spec.MetadataSource.Deadline = 100 * time.Millisecond
	if _, err := p.Device(t.Context(), func(error) {}); err == nil {
		t.Error("the copy hides that the new URL does not work")
	}
}
