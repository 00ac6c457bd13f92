package etcd

import (
	"context"
	"slices"
	"strings"
)

// rangeResponse is a page of keys.
type rangeResponse struct {
	KVs []struct {
		Key, Value []byte
		Modified   int64 `json:"mod_revision,string"`
	}
	More  bool
	Count int64 `json:"count,string"` // from the first key of the page to the end of the range
}

// Page sizes of CountChanged. etcd loads the values of a page even if it returns only keys.
const (
	changedPageBytes = 16 << 20
	changedFirstPage = 10
	changedMaxPage   = 5000
)

// CountChanged counts the Kubernetes objects modified after a revision, except events and leases.
// sizeInUse is the database size, from which the page size is estimated. The client filters: with
// min_mod_revision etcd would ignore the limit, and load the whole keyspace for every page.
func (c Client) CountChanged(ctx context.Context, since, sizeInUse int64) (n int, err error) {
	var keys int64
	for from, limit := []byte("/registry/"), int64(changedFirstPage); ; {
		var page rangeResponse
		if err := c.Call(ctx, "/v3/kv/range", map[string]any{"key": from, "range_end": []byte("/registry0"), "serializable": true, "keys_only": true, "limit": limit}, &page); err != nil {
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
		limit = min(max(changedPageBytes*keys/max(sizeInUse, 1), changedFirstPage), changedMaxPage)
	}
}
