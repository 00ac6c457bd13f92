package kubeadm

import (
	"context"
	"strconv"
	"strings"
	"sync"
	"time"
)

// HashKV has three outcomes. For the revision of one of the member's last ten compactions since
// it started, it answers from memory. For any other revision below the latest compaction it
// fails. For all others it scans the database, and blocks writes until it is done.
//
// So this file asks only for revisions below the latest compaction. A member that has restarted
// or is still compacting then fails instead of scanning, and no race can cause a scan.

const (
	// compactionKey is where the API servers record the revision that they compact to.
	compactionKey = "compact_rev_key"
	// hashTimeout is for each of the two steps of a comparison, which take milliseconds.
	hashTimeout = 3 * time.Second
)

// etcdRange is a page of keys.
type etcdRange struct {
	KVs []struct {
		Key, Value []byte
		Modified   int64 `json:"mod_revision,string"`
	}
	More  bool
	Count int64 `json:"count,string"` // from the first key of the page to the end of the range
}

// etcdHash covers all keys of a member up to a revision. The zero value is "unknown".
type etcdHash struct {
	Hash      uint32
	Compacted string `json:"compact_revision"` // the compaction before
	Revision  int64  `json:"-"`
}

// comparableTo says whether both hashes are known, and cover the same revisions.
func (h etcdHash) comparableTo(other etcdHash) bool {
	return h.Revision != 0 && h.Revision == other.Revision && h.Compacted == other.Compacted
}

// compactionHashes returns the hash that this member computed during a recent compaction, and
// those that the members at some base URLs computed during the same one.
func (g etcdGateway) compactionHashes(ctx context.Context, others []string) (own etcdHash, theirs []etcdHash) {
	theirs = make([]etcdHash, len(others))
	if own = g.recentHash(ctx); own.Revision == 0 {
		return own, theirs
	}
	ctx, cancel := context.WithTimeout(ctx, hashTimeout)
	defer cancel()
	var asking sync.WaitGroup
	for i, base := range others {
		asking.Go(func() { theirs[i] = etcdGateway{g.client, base}.storedHash(ctx, own.Revision) })
	}
	asking.Wait()
	return own, theirs
}

// recentHash is normally that of the compaction before the latest. It is that of the API
// servers' latest if someone has compacted further by hand.
func (g etcdGateway) recentHash(ctx context.Context) etcdHash {
	ctx, cancel := context.WithTimeout(ctx, hashTimeout)
	defer cancel()
	var asOf int64 // 0 is now
	for range 2 {
		record, err := g.compactionRecord(ctx, asOf)
		if err != nil || len(record.KVs) == 0 {
			break
		}
		revision, _ := strconv.ParseInt(string(record.KVs[0].Value), 10, 64) // storedHash refuses 0
		if h := g.storedHash(ctx, revision); h.Revision != 0 {
			return h
		}
		asOf = record.KVs[0].Modified - 1
	}
	return etcdHash{}
}

func (g etcdGateway) compactionRecord(ctx context.Context, asOf int64) (record etcdRange, err error) {
	err = g.ask(ctx, "/v3/kv/range", map[string]any{"key": []byte(compactionKey), "revision": strconv.FormatInt(asOf, 10), "serializable": true}, &record)
	return record, err
}

// storedHash returns the member's hash for a revision if it has one in memory.
func (g etcdGateway) storedHash(ctx context.Context, revision int64) (h etcdHash) {
	// A read is refused as compacted for exactly those revisions for which HashKV does not scan.
	if _, err := g.compactionRecord(ctx, revision); revision <= 0 || err == nil || !strings.Contains(err.Error(), "required revision has been compacted") {
		return etcdHash{}
	}
	if g.ask(ctx, "/v3/maintenance/hashkv", map[string]string{"revision": strconv.FormatInt(revision, 10)}, &h) != nil {
		return etcdHash{}
	}
	h.Revision = revision
	return h
}
