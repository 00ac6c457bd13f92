package kubeadm

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"

	"github.com/mustermetal/muster/pkg/layout"
	"github.com/mustermetal/muster/pkg/member"
)

// EtcdData is the database of this server's etcd.
type EtcdData struct{ Kubeadm *Kubeadm }

// etcdStatus is what a member says of itself, with or without a leader.
type etcdStatus struct {
	Header struct {
		Cluster  string `json:"cluster_id"`
		Member   string `json:"member_id"`
		Revision int64  `json:"revision,string"`
	}
	Version, Leader string
	Errors          []string
	Index           uint64 `json:"raftAppliedIndex,string"`
	DBSize          int64  `json:"dbSize,string"`
}

func (e EtcdData) status(ctx context.Context) (g etcdGateway, s etcdStatus, err error) {
	if g, err = e.Kubeadm.etcdGateway(); err != nil {
		return g, s, err
	}
	defer g.client.CloseIdleConnections()
	err = g.ask(ctx, "/v3/maintenance/status", struct{}{}, &s)
	return g, s, err
}

// Leads says whether this member is known to be etcd's leader.
func (e EtcdData) Leads(ctx context.Context) bool {
	_, s, err := e.status(ctx)
	return err == nil && s.Leader == s.Header.Member
}

// Describe implements snapshot.Etcd.
func (e EtcdData) Describe(ctx context.Context) (member.Snapshot, error) {
	g, s, err := e.status(ctx)
	if err != nil {
		return member.Snapshot{}, err
	}
	defer g.client.CloseIdleConnections()
	one := member.Snapshot{Revision: s.Header.Revision, Etcd: s.Version, Kubernetes: e.Kubeadm.apiServerVersion(), Size: s.DBSize}
	one.Divergent, err = g.divergent(ctx, s.Header.Revision)
	return one, err
}

// etcdHash is of a member's keys from its last compaction to a revision.
type etcdHash struct {
	Hash      uint32
	Compacted string `json:"compact_revision"`
}

func (g etcdGateway) hash(ctx context.Context, revision int64) (h etcdHash, err error) {
	err = g.ask(ctx, "/v3/maintenance/hashkv", map[string]string{"revision": strconv.FormatInt(revision, 10)}, &h)
	return h, err
}

// divergent names the members whose data differs from this one's, which must be that of most.
// Those that do not answer, lag, or have compacted elsewhere say nothing.
func (g etcdGateway) divergent(ctx context.Context, revision int64) (differ []string, err error) {
	own, err := g.hash(ctx, revision)
	if err != nil {
		return nil, err
	}
	members, err := g.list(ctx, false)
	agree := 0
	for _, m := range members {
		if len(m.ClientURLs) == 0 {
			continue
		}
		switch h, err := (etcdGateway{g.client, m.ClientURLs[0]}).hash(ctx, revision); {
		case err != nil || h.Compacted != own.Compacted:
		case h == own:
			agree++
		default:
			differ = append(differ, m.Name)
		}
	}
	if len(differ) > agree {
		err = fmt.Errorf("the data of this server's etcd differs from that of %s at revision %d: docs/runbook.md, \"etcd has lost its data\"", strings.Join(differ, ", "), revision)
	}
	return differ, err
}

// Stream implements snapshot.Etcd.
func (e EtcdData) Stream(ctx context.Context, to io.Writer) error {
	g, err := e.Kubeadm.etcdGateway()
	if err != nil {
		return err
	}
	defer g.client.CloseIdleConnections()
	g.client.Timeout = 0 // gigabytes; ctx bounds it
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, g.base+"/v3/maintenance/snapshot", strings.NewReader("{}"))
	if err != nil {
		return err
	}
	response, err := g.client.Do(request)
	if err != nil {
		return fmt.Errorf("asking etcd: %w", err)
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return fmt.Errorf("etcd answered %s to the request for a snapshot", response.Status)
	}
	for pieces := json.NewDecoder(response.Body); ; {
		var piece struct {
			Result struct{ Blob []byte }
			Error  struct{ Message string }
		}
		switch err := pieces.Decode(&piece); {
		case errors.Is(err, io.EOF):
			return nil
		case err != nil:
			return fmt.Errorf("reading etcd's snapshot: %w", err)
		case piece.Error.Message != "":
			return fmt.Errorf("etcd ended its snapshot: %s", piece.Error.Message)
		}
		if _, err := to.Write(piece.Result.Blob); err != nil {
			return err
		}
	}
}

// TestRestore implements snapshot.Etcd.
func (e EtcdData) TestRestore(ctx context.Context) error {
	k := e.Kubeadm
	image, err := k.imageIn(etcdManifest)
	if err != nil {
		return err
	}
	if err := k.put(layout.SnapshotWork+"/env", fmt.Appendf(nil, "IMAGE=%q\n", image), 0o600); err != nil {
		return err
	}
	return k.Units.Restart(ctx, layout.UnitTestRestore) // one may have outlived the agent
}
