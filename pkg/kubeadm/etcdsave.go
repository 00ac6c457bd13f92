package kubeadm

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"strings"
	"time"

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
	DBSizeInUse     int64  `json:"dbSizeInUse,string"`
	Quota           int64  `json:"dbSizeQuota,string"`
}

// etcdDefaultQuota applies without --quota-backend-bytes.
const etcdDefaultQuota = 2 << 30

// DatabaseSize is the size of this server's etcd database, or 0 if it has none.
func (e EtcdData) DatabaseSize() int64 {
	info, err := os.Stat(e.Kubeadm.path(etcdDatabase))
	if err != nil {
		return 0
	}
	return info.Size()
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
	one.Compared, one.Divergent, err = g.divergent(ctx, s.Header.Member)
	return one, err
}

// divergent names the members whose data differs from this one's up to a revision, which is 0
// if none could be compared. The only error is that most of the compared members differ.
func (g etcdGateway) divergent(ctx context.Context, self string) (revision int64, differ []string, err error) {
	members, _ := g.list(ctx, false) // without the list, the snapshot is saved uncompared
	var names, bases []string
	for _, m := range members {
		if m.ID != self && len(m.ClientURLs) > 0 {
			names, bases = append(names, m.Name), append(bases, m.ClientURLs[0])
		}
	}
	own, hashes := g.compactionHashes(ctx, bases)
	agree := 1 // this member
	for i, h := range hashes {
		if !h.comparableTo(own) {
			continue
		}
		if revision = own.Revision; h == own {
			agree++
		} else {
			differ = append(differ, names[i])
		}
	}
	if len(differ) > agree {
		err = fmt.Errorf("the data of this server's etcd differs from that of %s at revision %d: docs/runbook.md, \"etcd has lost its data\"", strings.Join(differ, ", "), revision)
	}
	return revision, differ, err
}

// etcdFile keeps a defragmentation from running during a snapshot stream. It would wait for the
// end of the stream while it holds the locks that every read and write needs.
var etcdFile = make(chan struct{}, 1)

func lockEtcdFile(ctx context.Context) (unlock func(), err error) {
	select {
	case etcdFile <- struct{}{}:
		return func() { <-etcdFile }, nil
	case <-ctx.Done():
		return nil, fmt.Errorf("waiting for an etcd snapshot or defragmentation to end: %w", ctx.Err())
	}
}

// streamStall is how long a snapshot stream may deliver nothing. Its total time has no limit
// here, because that depends on the size of the database.
const streamStall = time.Minute

// Stream implements snapshot.Etcd.
func (e EtcdData) Stream(ctx context.Context, to io.Writer) error {
	return e.stream(ctx, to, streamStall)
}

func (e EtcdData) stream(ctx context.Context, to io.Writer, stall time.Duration) error {
	unlock, err := lockEtcdFile(ctx)
	if err != nil {
		return err
	}
	defer unlock()
	g, err := e.Kubeadm.etcdGateway()
	if err != nil {
		return err
	}
	defer g.client.CloseIdleConnections()
	g.client.Timeout = 0
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	watchdog := time.AfterFunc(stall, func() { cancel(fmt.Errorf("no data arrived for %s", stall)) })
	defer watchdog.Stop()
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
		case ctx.Err() != nil:
			return fmt.Errorf("reading etcd's snapshot: %w", context.Cause(ctx))
		case errors.Is(err, io.EOF):
			return nil
		case err != nil:
			return fmt.Errorf("reading etcd's snapshot: %w", err)
		case piece.Error.Message != "":
			return fmt.Errorf("etcd ended its snapshot: %s", piece.Error.Message)
		}
		watchdog.Stop() // a slow disk is not a silent etcd
		if _, err := to.Write(piece.Result.Blob); err != nil {
			return err
		}
		watchdog.Reset(stall)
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
