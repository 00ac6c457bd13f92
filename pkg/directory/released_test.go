package directory

import (
	"crypto/tls"
	"net/netip"
	"path/filepath"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/vishvananda/netlink"

	"github.com/mustermetal/muster/pkg/durable"
	"github.com/mustermetal/muster/pkg/layout"
	"github.com/mustermetal/muster/pkg/member"
	"github.com/mustermetal/muster/test/netns"
	"github.com/mustermetal/muster/test/released"
)

// The three databases that the release left go on as one directory, at their addresses,
// with every row that was in them.
func TestReleasedDirectory(t *testing.T) {
	netns.Need(t) // the databases have the addresses of their servers
	revisions := map[string]uint64{"45a8af9": 0, "6396cf5": 1}
	for _, r := range released.All {
		if r.HasServers() {
			t.Run(r.String(), func(t *testing.T) { continueDirectory(t, r, revisions[r.String()]) })
		}
	}
}

func continueDirectory(t *testing.T, release released.Release, revision uint64) {
	var decreed string
	hosts := newHosts(t, 3)
	who := map[string]string{} // the stored instance by that of the test's certificate
	var peers []netip.AddrPort
	for i, h := range hosts {
		address := netip.AddrPortFrom(netip.AddrFrom4([4]byte{10, 66, 0, byte(3 + 2*i)}), 9763)
		lendAddress(t, address.Addr())
		peers = append(peers, address)
		disk := t.TempDir()
		if err := release.Unpack(released.Servers[i], disk); err != nil {
			t.Fatal(err)
		}
		found, err := durable.Read(filepath.Join(disk, layout.Elect))
		if err != nil || found.State == nil {
			t.Fatalf("the fence's state of %s: %+v, %v", released.Servers[i], found, err)
		}
		who[h.config.Inst], decreed = found.State.Inst, found.State.Sealed.CAHash
		h.config.Dir, h.config.Address = DataDir(filepath.Join(disk, layout.Directory), 0, 0), address
		h.config.Inst, h.config.CAHash, h.config.Right = found.State.Inst, decreed, nil
	}
	for _, h := range hosts {
		h.config.Peers = peers
		h.config.PeerInst = func(cs tls.ConnectionState) (string, error) {
			inst, err := peerInst(cs)
			return who[inst], err
		}
		h.begin(t) // none is ready before a second one is there
	}
	defer t.Cleanup(func() { cancelAll(hosts) })
	for _, h := range hosts {
		h.awaitReady(t)
	}

	members, err := hosts[1].client.Members(deadline(t))
	if err != nil {
		t.Fatal(err)
	}
	got := map[string]string{}
	for _, m := range members {
		got[m.Name] = string(m.Role) + " " + m.Address.String() + " " + string(m.Phase)
	}
	want := map[string]string{
		"cp1": "control-plane 10.66.0.3 ready", "cp2": "control-plane 10.66.0.5 ready", "cp3": "control-plane 10.66.0.7 ready",
		"w1": "worker 10.66.0.9 ready", "w2": "worker 10.66.0.11 ready",
	}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("members (-want +got):\n%s", diff)
	}
	spec, err := hosts[2].client.Spec(deadline(t), -1)
	if err != nil || spec == nil || spec.Revision != revision || spec.ControlPlanes != 3 || len(spec.Text) < 1000 {
		t.Errorf("the spec: %+v, %v", spec, err)
	}
	records, err := hosts[0].client.Records(deadline(t))
	if err != nil {
		t.Fatal(err)
	}
	for _, r := range records {
		if len(r.Key) != len(decreed) || r.First != (r.Name == "cp1") || r.Extra || r.Removed {
			t.Errorf("the record of %s: %+v", r.Name, r)
		}
	}
	if _, err := hosts[0].client.Admissions(deadline(t)); err != nil { // from tables that the release lacks
		t.Error(err)
	}
	// They take writes, too.
	if err := hosts[2].client.SetPhase(deadline(t), who[inst(3)], member.Joining, "again"); err != nil {
		t.Error(err)
	}
}

// lendAddress gives an address to lo until the test ends.
func lendAddress(t *testing.T, a netip.Addr) {
	t.Helper()
	lo, err := netlink.LinkByName("lo")
	if err != nil {
		t.Fatal(err)
	}
	address, err := netlink.ParseAddr(a.String() + "/32")
	if err == nil {
		err = netlink.AddrAdd(lo, address)
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := netlink.AddrDel(lo, address); err != nil {
			t.Error(err)
		}
	})
}

// The directory of the release starts by a plan of today's agent, and the other way round.
func TestReleasedPlan(t *testing.T) {
	data, err := released.File("directory.json")
	if err != nil {
		t.Fatal(err)
	}
	p, err := ParsePlan(data)
	if err != nil {
		t.Fatal(err)
	}
	if p.Address.String() != "10.77.0.13:9763" || len(p.Peers) != 1 || p.Bootstrap {
		t.Errorf("read as %+v", p)
	}
	again, err := p.Marshal()
	if diff := cmp.Diff(string(data), string(again)); err != nil || diff != "" {
		t.Errorf("it would be written otherwise (%v; -released +today):\n%s", err, diff)
	}
}
