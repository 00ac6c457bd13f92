package enforcer

import (
	"context"
	"encoding/binary"
	"os"
	"path/filepath"
	"testing"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"github.com/mdlayher/netlink"
	"golang.org/x/sys/unix"

	"github.com/mustermetal/muster/test/netns"
)

func TestMain(m *testing.M) { netns.Main(m, nil) }

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// listen binds a netfilter queue, as the enforcer does.
func listen(t *testing.T, queue uint16) *netlink.Conn {
	const config, command, bind = 2, 1, 1 // NFQNL_MSG_CONFIG, NFQA_CFG_CMD, NFQNL_CFG_CMD_BIND
	conn, err := netlink.Dial(unix.NETLINK_NETFILTER, nil)
	must(t, err)
	t.Cleanup(func() { conn.Close() })
	attributes, err := netlink.MarshalAttributes([]netlink.Attribute{{Type: command, Data: []byte{bind, 0, 0, 0}}})
	must(t, err)
	if _, err := conn.Execute(netlink.Message{
		Header: netlink.Header{Type: unix.NFNL_SUBSYS_QUEUE<<8 | config, Flags: netlink.Request | netlink.Acknowledge},
		Data:   append(binary.BigEndian.AppendUint16([]byte{0, 0}, queue), attributes...),
	}); err != nil {
		t.Skip("requires nfnetlink_queue: ", err)
	}
	return conn
}

func TestTableIsDeletedOnlyAfterOurEnforcerStops(t *testing.T) {
	netns.Need(t)
	marker := filepath.Join(t.TempDir(), "marker")
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	step := func(what string, enabled bool, want State, marked bool) {
		t.Helper()
		must(t, Track(ended, marker, enabled))
		got, err := Read(t.Context())
		if _, missing := os.Stat(marker); err != nil || got != want || (missing == nil) != marked {
			t.Fatalf("%s: got %+v, %v, marker: %v; want %+v, marked: %t", what, got, err, missing, want, marked)
		}
	}
	listen(t, Queue*10)
	step("another program's queue", false, State{}, false)
	step("enabled on a kernel that refuses the rules", true, State{}, true)
	step("disabled without rules", false, State{}, false)

	var conn nftables.Conn
	chain := conn.AddChain(&nftables.Chain{Name: "postrouting", Table: conn.AddTable(table())})
	must(t, conn.Flush())
	step("a flushed table", false, State{}, false)
	conn.AddRule(&nftables.Rule{Table: chain.Table, Chain: chain, Exprs: []expr.Any{&expr.Verdict{Kind: expr.VerdictAccept}}})
	must(t, conn.Flush())
	step("the operator's own enforcer", false, State{Rules: true}, false)
	queue := listen(t, Queue)
	step("enabled", true, State{Listening: true, Rules: true}, true)
	step("disabled, but still running", false, State{Listening: true, Rules: true}, true)
	must(t, queue.Close())
	step("stopped", false, State{}, false)
}
