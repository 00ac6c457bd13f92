// Package etcdsize has the decisions that depend on the size of etcd's database. Sizes are in bytes.
package etcdsize

import "time"

// Timeout extends base for an operation that reads or writes a whole database. It allows for
// 4 MiB/s, which is several passes over the data on a slow, busy disk.
func Timeout(base time.Duration, size int64) time.Duration {
	const perSecond = 4 << 20
	return base + time.Duration(max(size, 0)/perSecond)*time.Second
}

// NearQuota says whether a database file has reached 80 % of its quota. A quota of 0 is none.
func NearQuota(size, quota int64) bool { return quota > 0 && size*5 >= quota*4 }

// Fragmented says whether a defragmentation frees enough: a quarter of the file, and 256 MiB.
func Fragmented(size, inUse int64) bool { return size-inUse >= max(size/4, 256<<20) }

// QuickDefrag says whether a defragmentation blocks the member so briefly that its clients can
// wait. The time depends on the data in use; 64 MiB take a fraction of a second.
func QuickDefrag(inUse int64) bool { return inUse <= 64<<20 }
