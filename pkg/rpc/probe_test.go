package rpc_test

import (
	"context"
	"errors"
	"slices"
	"testing"

	"github.com/mustermetal/muster/pkg/agent"
	"github.com/mustermetal/muster/pkg/rpc"
)

type probedServer struct{ *server }

func (probedServer) Probe(_ context.Context, _ agent.Caller, r agent.ProbeRequest) (agent.ProbeReply, error) {
	return agent.ProbeReply{Arrived: r.Echoes}, nil
}

func TestProbe(t *testing.T) {
	ca := newCA(t)
	p := serve(t, keyring(t, ca, serverInst, serverHW).ServerConfig(), rpc.AgentHandler(probedServer{}, who))
	c, peer := client(p, keyring(t, ca, callerInst, callerHW)), agent.Peer{Inst: serverInst, Address: loopback}
	echoes := []uint64{1, 1<<64 - 1}
	for range 3 {
		if reply, err := c.Probe(t.Context(), peer, agent.ProbeRequest{Echoes: echoes, Once: true}); err != nil || !slices.Equal(reply.Arrived, echoes) {
			t.Fatalf("got %+v, %v", reply, err)
		}
	}
	if n := p.accepted.Load(); n != 3 {
		t.Errorf("%d connections for 3 requests that keep none open", n)
	}
	old := newPair(t)
	if _, err := old.callAgt.Probe(t.Context(), old.peer, agent.ProbeRequest{}); !errors.Is(err, agent.ErrNoSuchCall) {
		t.Errorf("an earlier agent: got %v", err)
	}
}
