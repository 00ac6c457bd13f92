package kubeadm

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/netip"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/mustermetal/muster/pkg/election"
	"github.com/mustermetal/muster/pkg/member"
)

// Ask is what the members at some addresses say of themselves within a second.
func (e EtcdData) Ask(ctx context.Context, at ...netip.Addr) []member.EtcdStatus {
	return e.AskWithin(ctx, memberPatience, at...)
}

// AskWithin is Ask where a slow member must not be taken for a dead one.
func (e EtcdData) AskWithin(ctx context.Context, patience time.Duration, at ...netip.Addr) []member.EtcdStatus {
	all := make([]member.EtcdStatus, len(at))
	client, err := e.Kubeadm.etcdClient()
	if err != nil {
		return all
	}
	defer client.CloseIdleConnections()
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	var asking sync.WaitGroup
	for i := range at {
		asking.Go(func() { all[i] = etcdGateway{client, etcdBase(at[i])}.look(ctx) })
	}
	asking.Wait()
	return all
}

func (g etcdGateway) look(ctx context.Context) member.EtcdStatus {
	var s etcdStatus
	if err := g.ask(ctx, "/v3/maintenance/status", struct{}{}, &s); err != nil {
		return member.EtcdStatus{Down: errors.Is(err, syscall.ECONNREFUSED)}
	}
	out := member.EtcdStatus{Cluster: s.Header.Cluster, Leader: s.Leader != "" && s.Leader != "0", Revision: s.Header.Revision, Index: s.Index, Full: strings.Contains(strings.Join(s.Errors, " "), "NOSPACE")}
	out.Size, out.SizeInUse, out.Quota = s.DBSize, s.DBSizeInUse, max(0, cmp.Or(s.Quota, etcdDefaultQuota)) // negative: no quota
	members, _ := g.list(ctx, false)                                                                        // a learner lists none
	for _, m := range members {
		if !m.IsLearner {
			out.Voters = append(out.Voters, member.EtcdVoter{Name: m.Name, Address: peerAddress(m.PeerURLs)})
		}
	}
	return out
}

// Differs says why this member's data is of no use beside that of the other control planes, ""
// where that is not certain. With deep it also compares the hashes of an earlier compaction.
func (e EtcdData) Differs(ctx context.Context, own netip.Addr, others []netip.Addr, deep bool) string {
	if len(others) < 2 { // it takes two to outvote one
		return ""
	}
	all := e.Ask(ctx, append([]netip.Addr{own}, others...)...)
	mine := all[0]
	cluster, ok := agreedOn(all[1:], func(s member.EtcdStatus) (string, bool) {
		// Those of an earlier life have yet to hear of a restore.
		return s.Cluster, s.Leader && election.LifeOf(s.Revision) >= election.LifeOf(mine.Revision)
	})
	switch {
	case ok && mine.Down:
		return e.Kubeadm.etcdDamage()
	case !ok || mine.Cluster == "":
		return ""
	case mine.Cluster != cluster:
		return fmt.Sprintf("it is of etcd cluster %s, and the others are of %s", mine.Cluster, cluster)
	case deep:
		return e.compare(ctx, own, others)
	}
	return ""
}

func (e EtcdData) compare(ctx context.Context, own netip.Addr, others []netip.Addr) string {
	client, err := e.Kubeadm.etcdClient()
	if err != nil {
		return ""
	}
	defer client.CloseIdleConnections()
	var bases []string
	for _, at := range others {
		bases = append(bases, etcdBase(at))
	}
	mine, hashes := etcdGateway{client, etcdBase(own)}.compactionHashes(ctx, bases)
	theirs, ok := agreedOn(hashes, func(h etcdHash) (etcdHash, bool) { return h, h.comparableTo(mine) })
	if !ok || mine == theirs {
		return ""
	}
	return fmt.Sprintf("its keys at revision %d are not those of the others", mine.Revision)
}

// agreedOn is what so many of the others say that they are a majority without this member.
func agreedOn[T any, V comparable](others []T, says func(T) (V, bool)) (none V, ok bool) {
	count := map[V]int{}
	for _, one := range others {
		if v, ok := says(one); ok {
			if count[v]++; count[v] >= election.Majority(len(others)+1) {
				return v, true
			}
		}
	}
	return none, false
}

// damage is in the last words of an etcd that cannot start from its data. A wrong
// argument or a full disk would not be mended by new data. The list is not complete.
var damage = regexp.MustCompile(`(?:"level":"(?:fatal|panic)"|panic: ).*?(data inconsistency with peers|invalid database|checksum error|crc mismatch|failed to find database snapshot file|raft log corrupted|wal: file not found|freepages: failed|max entry size limit)`)

// etcdDamage reads the end of the log of etcd's last container.
func (k *Kubeadm) etcdDamage() string {
	logs, _ := filepath.Glob(k.path("/var/log/pods/kube-system_etcd-*/etcd/*.log")) // the pattern is valid
	var last string
	var size int64
	data, err := os.Stat(k.path(etcdMemberDir))
	if err != nil {
		return ""
	}
	written := data.ModTime() // older logs are about other data
	for _, path := range logs {
		if info, err := os.Stat(path); err == nil && info.ModTime().After(written) {
			last, size, written = path, info.Size(), info.ModTime()
		}
	}
	f, err := os.Open(last)
	if err != nil {
		return ""
	}
	defer f.Close()
	const tail = 32 << 10
	words, _ := io.ReadAll(io.NewSectionReader(f, max(0, size-tail), tail)) // what was read counts
	if m := damage.FindSubmatch(words); m != nil {
		return "etcd cannot start from it: " + string(m[1])
	}
	return ""
}

// Limits of Changed. etcd loads the values of a page even if it returns only keys.
const (
	changedTimeout   = 20 * time.Second // the count is advice, and must not hold up a restore
	changedPageBytes = 16 << 20
	changedFirstPage = 10
	changedLongPage  = 5000
)

// Changed counts the objects that this member has of later revisions, but for those that change
// all the time. It needs no leader. The agent filters: with min_mod_revision etcd would ignore
// the limit, and load the whole keyspace for every page.
func (e EtcdData) Changed(ctx context.Context, since int64) (n int, err error) {
	ctx, cancel := context.WithTimeout(ctx, changedTimeout)
	defer cancel()
	g, s, err := e.status(ctx)
	if err != nil {
		return 0, err
	}
	defer g.client.CloseIdleConnections()
	var keys int64
	for from, limit := []byte("/registry/"), int64(changedFirstPage); ; {
		var page etcdRange
		if err := g.ask(ctx, "/v3/kv/range", map[string]any{"key": from, "range_end": []byte("/registry0"), "serializable": true, "keys_only": true, "limit": limit}, &page); err != nil {
			return 0, err
		}
		for _, kv := range page.KVs {
			from = slices.Concat(kv.Key, []byte{0})
			kind, _, _ := strings.Cut(strings.TrimPrefix(string(kv.Key), "/registry/"), "/")
			if kv.Modified > since && kind != "events" && kind != "leases" && kind != "masterleases" {
				n++
			}
		}
		if !page.More {
			return n, nil
		}
		keys = max(keys, page.Count)
		limit = min(max(changedPageBytes*keys/max(s.DBSizeInUse, 1), changedFirstPage), changedLongPage)
	}
}
