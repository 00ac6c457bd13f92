package released

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io/fs"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"filippo.io/age"
	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"

	"github.com/mustermetal/muster/pkg/bootstrap"
	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/election"
	"github.com/mustermetal/muster/pkg/encryption"
	"github.com/mustermetal/muster/pkg/identity"
	"github.com/mustermetal/muster/pkg/invitation"
	"github.com/mustermetal/muster/pkg/kubeadm"
	"github.com/mustermetal/muster/pkg/layout"
	"github.com/mustermetal/muster/pkg/member"
	"github.com/mustermetal/muster/pkg/plan"
	"github.com/mustermetal/muster/pkg/restore"
	"github.com/mustermetal/muster/pkg/snapshot"
)

// Keys that protect nothing: the age identity is 32 bytes of 0x42, and the inviter's private
// key is 32 zero bytes.
const (
	ageIdentity  = "AGE-SECRET-KEY-1GFPYYSJZGFPYYSJZGFPYYSJZGFPYYSJZGFPYYSJZGFPYYSJZGFPQ4EGAEX"
	ageRecipient = "age1zvkyg2lqzraa2lnjvqej32nkuu0ues2s82hzrye869xeexvn73equnujwj"
	inviter      = "O2onvM62pC1io6jQKm8Nc2UyFXcd4kOmOsBIoYtZ2ik="
)

const snapshotSum = "813a2a61759f15f68e455a3fc3c9e6f11259afbe5b1a2bdb961359e04def2b2b"

// server is a stored server, unpacked in root.
type server struct {
	release          Release
	name, inst, root string
}

func (s server) controlPlane() bool { return strings.HasPrefix(s.name, "cp") }

// serverReaders check the files that Release.onServers lists.
var serverReaders = map[string]func(t *testing.T, s server, data []byte){
	memberKeysFile: openKeys,
	layout.Members: openMembers,
	layout.Marks:   openTimeline,
	layout.Spec:    openSpec,
}

func openKeys(t *testing.T, s server, data []byte) {
	keys, err := identity.ParseMemberKeys(data)
	check(t, err)
	equal(t, "state", member.KeyState{CA: 1, Serial: 2, Closed: true, Revision: 1}, keys.State)
	if len(keys.Gossip) != 1 || len(keys.Gossip[0]) != 32 || len(keys.Lineage) != 2 {
		t.Fatalf("read %d gossip keys and %d CAs, want 1 and 2", len(keys.Gossip), len(keys.Lineage))
	}
	first := readFile(t, filepath.Join(s.root, layout.PKI, "agent-ca.crt"))
	equal(t, "first agent CA", string(first), string(keys.Lineage[0]))
	roots, key := keys.Over(first, nil)
	ca, err := identity.ParseCertificate(roots)
	check(t, err)
	leaf, err := identity.ParseCertificate(readFile(t, filepath.Join(s.root, layout.PKI, "agent.crt")))
	check(t, err)
	check(t, leaf.CheckSignatureFrom(ca))
	if equal(t, "has the CA's key", s.controlPlane(), key != nil); key != nil {
		_, err := identity.ParseAuthority(roots, key)
		check(t, err)
	}
	again, err := keys.Marshal(true)
	check(t, err)
	equal(t, "written again", string(data), string(again))
}

func openMembers(t *testing.T, s server, data []byte) {
	all := restore.Files{Root: s.root}.Members()
	var got []string
	for _, m := range all {
		got = append(got, fmt.Sprint(m.Name, " ", m.Role, " ", m.Address))
		// Workers are not told the members' keys.
		if (m.Inst == s.inst) != (m.Name == s.name) || (m.Key != "") != s.controlPlane() {
			t.Errorf("%s is read as %+v", m.Name, m)
		}
	}
	equal(t, "members", []string{
		"cp1 control-plane 10.66.0.3", "cp2 control-plane 10.66.0.5", "cp3 control-plane 10.66.0.7", "w1 worker 10.66.0.9", "w2 worker 10.66.0.11",
	}, got)
	var again []byte
	check(t, restore.Files{Root: t.TempDir(), Write: func(_ string, data []byte, _ fs.FileMode) error {
		again = data
		return nil
	}}.KeepMembers(all))
	equal(t, "written again", string(data), string(again))
}

func openTimeline(t *testing.T, s server, data []byte) {
	var file struct {
		Version int           `json:"version"`
		Marks   []member.Mark `json:"marks"`
	}
	roundTrip(t, data, &file)
	var doing []string
	for _, m := range file.Marks {
		doing = append(doing, m.Doing)
	}
	if file.Version != 1 || len(doing) != 15 || doing[0] != "identity" || doing[14] != string(member.Ready) || file.Marks[0].At.Year() != 2026 ||
		slices.Contains(doing, string(member.Joining)) == (s.name == s.release.founder) {
		t.Errorf("the timeline is read as %+v", file)
	}
}

// The spec has keys that the first release does not know, on lines that begin with #+.
func openSpec(t *testing.T, s server, data []byte) {
	var file struct {
		Version int    `json:"version"`
		ID      string `json:"id"`
		member.Spec
	}
	roundTrip(t, data, &file)
	if file.Version != 1 || file.ID != s.release.id || file.Revision != 1 || file.ControlPlanes != 3 {
		t.Errorf("the spec is read as %+v", file)
	}
	c, problems := cluster.ParseSpec("spec", []byte(file.Text), cluster.Beside{})
	check(t, cluster.Err(problems))
	equal(t, "join policy", cluster.EnrolKnown, c.Spec.Servers.Enrol.By)
	equal(t, "inviters", []string{inviter}, c.Spec.Servers.Enrol.Inviters)
	equal(t, "snapshot recipients", []string{ageRecipient}, c.Spec.Upkeep.Snapshots.Recipients)
}

// A snapshot opens with an operator's age identity, and with the key of the control planes.
func TestSnapshotOpens(t *testing.T) {
	eachFile(t, snapshotFile, func(t *testing.T, r Release, data []byte) {
		described, err := r.File(snapshotFile + ".json")
		check(t, err)
		dir := t.TempDir()
		writeFiles(t, dir, map[string]string{snapshotFile: string(data), snapshotFile + ".json": string(described)})
		want := member.Snapshot{
			Cluster: r.ca, Time: time.Date(2026, 12, 26, 15, 14, 30, 934939530, time.UTC), By: "cp1", Revision: 1581,
			Etcd: "3.6.8", Kubernetes: "v1.36.3", Size: 309614, SHA256: snapshotSum, Recipients: 1,
		}
		store := &snapshot.Store{Dir: dir, Cluster: func() string { return r.ca }}
		equal(t, "listed", []member.Snapshot{want}, store.List())

		operator, err := age.ParseX25519Identity(ageIdentity)
		check(t, err)
		file, root := filepath.Join(dir, snapshotFile), filepath.Join(dir, "unpacked")
		inside, err := snapshot.UnpackTo(file, func(string) string { return root }, operator) // verifies etcd's checksum too
		check(t, err)
		want.Size = 0 // not known until the archive is complete
		equal(t, "description in the archive", want, inside)

		key, err := snapshot.DeriveKey(readFile(t, filepath.Join(root, layout.PKI, "kubernetes/ca.key")))
		check(t, err)
		check(t, snapshot.Unpack(file, filepath.Join(dir, "by-control-plane"), key))

		// What a restore on a new server takes from the archive.
		check(t, plan.PinnedCA(readFile(t, filepath.Join(root, layout.KubernetesPKI, "ca.crt")), r.ca))
		c := openCluster(t, r, readFile(t, filepath.Join(root, layout.ClusterFile)))
		saver := server{r, want.By, openState(t, r, filepath.Join(root, layout.Elect), c, want.By), root}
		for _, path := range []string{memberKeysFile, layout.Members, layout.Spec} {
			serverReaders[path](t, saver, readFile(t, filepath.Join(root, path)))
		}
	})
}

// Servers that were off during a restore learn the decision later, so its signatures must
// still match the bytes that today's agent encodes.
func TestRestoreOpens(t *testing.T) {
	eachFile(t, "restore.json", func(t *testing.T, r Release, data []byte) {
		files := restore.Files{Root: unpack(t, r, "cp1")}
		writeFiles(t, files.Root, map[string]string{layout.RestoreVote: string(data)})
		state, err := files.State()
		check(t, err)
		life := election.Life{
			Number: 1, Inst: "0bbc77bbde6d43e8fc71360859f989f0", Name: "cp1", Address: netip.MustParseAddr("10.66.0.3"),
			Snapshot: snapshotSum, Token: "ITOMSUK5W7B32K34IIK6ZAXKKT",
		}
		equal(t, "state", election.RestoreState{Life: life}, state)
		decision, err := files.Decision()
		check(t, err)
		var m election.RestoreMessage
		check(t, json.Unmarshal(decision, &m))
		equal(t, "decision", election.RestoreMessage{
			Kind: election.MsgDecided, Ballot: election.Ballot{Round: 1, Inst: life.Inst, Run: life.Token}, Value: life, Founders: 5,
		}, m)

		var file struct {
			Content struct {
				Decision struct {
					Endorsement []byte
					Votes       [][]byte
				}
			}
		}
		check(t, json.Unmarshal(data, &file))
		keys, err := identity.ParseMemberKeys(readFile(t, filepath.Join(files.Root, memberKeysFile)))
		check(t, err)
		roots, _ := keys.Over(nil, nil)
		notary, err := identity.ParseNotary(roots, nil, nil, nil)
		check(t, err)
		if !notary.Endorsed(decision, file.Content.Decision.Endorsement) {
			t.Error("the agent CA's signature does not match the decision")
		}
		m.Kind = election.MsgAccept
		accepted, err := json.Marshal(m)
		check(t, err)
		voters := map[string]bool{}
		for _, vote := range file.Content.Decision.Votes {
			inst, _, err := notary.Signer(accepted, vote)
			check(t, err)
			voters[inst] = true
		}
		equal(t, "voters", 3, len(voters))
	})
}

func TestInvitationOpens(t *testing.T) {
	eachFile(t, "invited.yaml", func(t *testing.T, r Release, data []byte) {
		c := openCluster(t, r, data)
		const serverKey = "sha256:any"
		shown := invitation.Show(c.Spec.Join.Invitation.Reveal(), serverKey)
		got, err := invitation.Verify(shown, serverKey, c.Spec.Servers.Enrol.Inviters, invitation.Cluster{SpecID: r.id, CA: r.ca})
		check(t, err)
		equal(t, "invitation", invitation.Invitation{
			ID: [8]byte{0x4f, 0x62, 0xd1, 0x83, 0xcb, 0xa4, 0x70, 0xf7}, Until: time.Date(2026, 12, 28, 15, 17, 21, 0, time.UTC).Unix(), Servers: 5, Workers: true,
		}, got)
	})
}

func TestKubernetesUpgradeOpens(t *testing.T) {
	eachFile(t, "kubernetes.json", func(t *testing.T, _ Release, data []byte) {
		var file struct {
			Since  time.Time
			Former map[string][]byte
		}
		check(t, json.Unmarshal(data, &file))
		files := map[string]string{layout.KubernetesUpgrade: string(data)}
		for path, content := range file.Former {
			files[path] = string(content)
		}
		u := &kubeadm.Upgrades{
			Kubeadm: &kubeadm.Kubeadm{Root: t.TempDir(), Write: os.WriteFile},
			Now:     func() time.Time { return file.Since },
			Run:     func(context.Context, string, ...string) ([]byte, error) { return []byte("Kubernetes v1.36.3\n"), nil },
		}
		writeFiles(t, u.Root, files)
		last, err := u.Last()
		check(t, err)
		equal(t, "upgrade", plan.UpgradeState{From: "v1.36.3", To: "v1.36.8", Stage: plan.UpgradeKubeadm}, last)
		equal(t, "saved kubelet flags", `KUBELET_KUBEADM_ARGS="--node-ip=10.66.0.9"`, strings.TrimSpace(files[layout.KubeletData+"/kubeadm-flags.env"]))

		// Last does not return the files for a rollback. Writing the same upgrade again shows
		// that the type, which also reads them, still has every field.
		check(t, u.Begin(t.Context(), last.To))
		equal(t, "written again", string(data), string(readFile(t, filepath.Join(u.Root, layout.KubernetesUpgrade))))
	})
}

func TestReconfigurationOpens(t *testing.T) {
	eachFile(t, "configuration.json", func(t *testing.T, _ Release, data []byte) {
		r := &kubeadm.Reconfigurer{Upgrades: &kubeadm.Upgrades{Kubeadm: &kubeadm.Kubeadm{Root: t.TempDir()}}}
		writeFiles(t, r.Root, map[string]string{layout.Configuration: string(data)})
		state, err := r.State()
		check(t, err)
		equal(t, "state", plan.Reconfiguration{Revision: 1, Stage: "rolling-back", Component: "kube-proxy", Why: "it exits"}, state)
	})
}

func TestTurnOpens(t *testing.T) {
	eachFile(t, "turn.json", func(t *testing.T, _ Release, data []byte) {
		var file struct {
			Version int `json:"version"`
			bootstrap.Turn
		}
		roundTrip(t, data, &file)
		equal(t, "version", 1, file.Version)
		equal(t, "turn", bootstrap.Turn{Task: member.TaskUpgrade, Goal: "v1.36.8", Begun: true}, file.Turn)
	})
}

func TestEncryptionOpens(t *testing.T) {
	eachFile(t, "encryption.yaml", func(t *testing.T, _ Release, data []byte) {
		keys, err := encryption.Parse(data)
		check(t, err)
		if keys.Writes() != "muster-1-82d554ae" || !keys.Reads("muster-2-dd74a75d") {
			t.Errorf("the keys are read as %v", keys)
		}
		again, err := keys.Configuration()
		check(t, err)
		// The comment at the top is for people, and may change.
		_, want, _ := strings.Cut(string(data), "\napiVersion:")
		_, got, _ := strings.Cut(string(again), "\napiVersion:")
		equal(t, "written again", want, got)
	})
}

func TestServiceAnnouncementOpens(t *testing.T) {
	eachFile(t, "announce-2.json", func(t *testing.T, _ Release, data []byte) {
		p := readAnnouncement(t, data)
		equal(t, "services", []plan.ServiceAddress{{Prefix: netip.MustParsePrefix("147.75.40.8/32"), Service: "default/web"}}, p.Services)
		if p.Version != 2 || p.MaxPrefixes != 10 || p.ServiceURL != "https://10.96.0.1:443/readyz" || len(p.Peers) != 2 || p.Peers[1].Password != "rig-tor" {
			t.Errorf("the plan is read as %+v", p)
		}
	})
}

// roundTrip decodes a line of JSON, and checks that nothing is lost or added when it is
// encoded again. It is for files whose readers pkg/machine does not export.
func roundTrip(t *testing.T, data []byte, into any) {
	t.Helper()
	check(t, json.Unmarshal(data, into))
	again, err := json.Marshal(into)
	check(t, err)
	equal(t, "written again", string(bytes.TrimSpace(data)), string(again))
}

func equal[T any](t *testing.T, what string, want, got T) {
	t.Helper()
	if diff := cmp.Diff(want, got, cmpopts.EquateComparable(netip.Addr{}, netip.Prefix{})); diff != "" {
		t.Errorf("%s (-want +got):\n%s", what, diff)
	}
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
