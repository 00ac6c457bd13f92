package etcd

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"time"
)

// HashKV has three outcomes. For the revision of one of the member's last ten compactions since
// it started, it answers from memory. For any other revision below the latest compaction it
// fails. For all others it scans the database, and blocks writes until it is done.
//
// This file therefore requests only revisions below the latest compaction. A member that has
// restarted or is still compacting then fails instead of scanning, and no race can cause a scan.

const (
	// CompactionKey is where the API servers record the revision that they compact to.
	CompactionKey = "compact_rev_key"
	// hashTimeout is for each of the two steps of a comparison, which take milliseconds.
	hashTimeout = 3 * time.Second
)

// Hash covers all keys of a member up to a revision. The zero value is "unknown".
type Hash struct {
	Hash      uint32
	Compacted string `json:"compact_revision"` // the previous compaction
	Revision  int64  `json:"-"`
}

// ComparableTo reports whether both hashes are known and cover the same revisions.
func (h Hash) ComparableTo(other Hash) bool {
	return h.Revision != 0 && h.Revision == other.Revision && h.Compacted == other.Compacted
}

// CompactionHashes returns the hash that this member computed during a recent compaction, and the
// hashes of the same compaction from the members at the other client URLs.
func (c Client) CompactionHashes(ctx context.Context, others []string) (own Hash, theirs []Hash) {
	theirs = make([]Hash, len(others))
	if own = c.recentHash(ctx); own.Revision == 0 {
		return own, theirs
	}
	ctx, cancel := context.WithTimeout(ctx, hashTimeout)
	defer cancel()
	var requests sync.WaitGroup
	for i, base := range others {
		requests.Go(func() { theirs[i] = Client{c.client, base}.storedHash(ctx, own.Revision) })
	}
	requests.Wait()
	return own, theirs
}

// recentHash normally returns the hash of the second most recent compaction. After a manual
// compaction it returns the hash of the API servers' most recent one.
func (c Client) recentHash(ctx context.Context) Hash {
	ctx, cancel := context.WithTimeout(ctx, hashTimeout)
	defer cancel()
	var asOf int64 // 0 is now
	for range 2 {
		record, err := c.compactionRecord(ctx, asOf)
		if err != nil || len(record.KVs) == 0 {
			break
		}
		revision, _ := strconv.ParseInt(string(record.KVs[0].Value), 10, 64) // storedHash refuses 0
		if h := c.storedHash(ctx, revision); h.Revision != 0 {
			return h
		}
		asOf = record.KVs[0].Modified - 1
	}
	return Hash{}
}

func (c Client) compactionRecord(ctx context.Context, asOf int64) (record rangeResponse, err error) {
	err = c.Call(ctx, "/v3/kv/range", map[string]any{"key": []byte(CompactionKey), "revision": strconv.FormatInt(asOf, 10), "serializable": true}, &record)
	return record, err
}

// storedHash returns the member's hash for a revision if it has one in memory.
func (c Client) storedHash(ctx context.Context, revision int64) (h Hash) {
	// A read is refused as compacted for exactly those revisions for which HashKV does not scan.
	if _, err := c.compactionRecord(ctx, revision); revision <= 0 || err == nil || !strings.Contains(err.Error(), "required revision has been compacted") {
		return Hash{}
	}
	if c.Call(ctx, "/v3/maintenance/hashkv", map[string]string{"revision": strconv.FormatInt(revision, 10)}, &h) != nil {
		return Hash{}
	}
	h.Revision = revision
	return h
}

// Divergent returns the members whose data differs from this member's up to a revision, which is 0
// if none could be compared. It fails only if most of the compared members differ.
func (c Client) Divergent(ctx context.Context, self string) (revision int64, differ []string, err error) {
	members, _ := c.List(ctx, false) // without the list, the snapshot is saved uncompared
	var names, bases []string
	for _, m := range members {
		if m.ID != self && len(m.ClientURLs) > 0 {
			names, bases = append(names, m.Name), append(bases, m.ClientURLs[0])
		}
	}
	own, hashes := c.CompactionHashes(ctx, bases)
	agree := 1 // this member
	for i, h := range hashes {
		if !h.ComparableTo(own) {
			continue
		}
		if revision = own.Revision; h == own {
			agree++
		} else {
			differ = append(differ, names[i])
		}
	}
	if len(differ) > agree {
		err = fmt.Errorf("the local etcd member's data differs from that of %s at revision %d; see docs/runbook.md, \"etcd has lost its data\"", strings.Join(differ, ", "), revision)
	}
	return revision, differ, err
}
