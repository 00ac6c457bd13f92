package enforcer

import (
	"testing"
)

func TestParseQueue(t *testing.T) {
	const other = "  980   4711     9 2 65531     0     0       12  1\n"
	if q, found := parseQueue(other + "   98 3120562176    17 2   128     3     4 4000000000  1\n"); !found || q != (QueueState{Waiting: 17, Entered: 4000000000}) {
		t.Errorf("got %+v, %t", q, found)
	}
	if q, found := parseQueue(other); found || q != (QueueState{}) {
		t.Errorf("another program's queue: got %+v, %t", q, found)
	}
}
