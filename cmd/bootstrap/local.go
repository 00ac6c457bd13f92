package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"io/fs"
	"math"
	"net/http"
	"strings"
	"time"

	"github.com/mustermetal/muster/pkg/agent"
	"github.com/mustermetal/muster/pkg/bootstrap"
	"github.com/mustermetal/muster/pkg/cli"
	"github.com/mustermetal/muster/pkg/ipc"
	"github.com/mustermetal/muster/pkg/layout"
)

// statusVersion is the version of what the socket and status -o json print.
const statusVersion = 1

// serveLocal answers on the agent's socket until ctx ends. ready is called once it
// listens: from then on status can tell whatever goes wrong.
func serveLocal(ctx context.Context, path string, server *bootstrap.Server, ready func()) error {
	l, err := ipc.Listen(path)
	if err != nil {
		return err
	}
	ready()
	return ipc.Serve(ctx, l, localHandler(server), 0)
}

// localHandler routes the socket: what status reads, and what an operator does.
func localHandler(server *bootstrap.Server) http.Handler {
	mux := http.NewServeMux()
	handleRead(mux, "servers", func(ctx context.Context) (serverList, error) {
		servers, causes := server.Diagnose(ctx)
		return serverList{Version: statusVersion, Causes: causes, Servers: servers}, nil
	})
	handleAgent(mux, server)
	handleLooks(mux, server)
	handlePeers(mux, server)
	handleOrders(mux, server)
	handleMembers(mux, server)
	handleLeave(mux, server)
	handleApply(mux, server)
	handleEncryption(mux, server)
	handleSnapshots(mux, server)
	handleRestore(mux, server)
	handleAct(mux, rotateCA, func(ctx context.Context, yes bool, _ struct{}) ([]string, error) { return server.RenewCAs(ctx, yes) })
	handleAct(mux, rotateAgentCA, func(ctx context.Context, yes bool, _ struct{}) ([]string, error) {
		return server.RotateAgentCA(ctx, yes)
	})
	return mux
}

// handleRead serves what a command shows.
func handleRead[A any](mux *http.ServeMux, name string, read func(context.Context) (A, error)) {
	ipc.Handle(mux, service, "GET /v1/"+name, func(ctx context.Context, _ struct{}) (A, error) { return read(ctx) })
}

// What operator acts say on the socket: POST /v1/NAME (docs/formats.md).
const (
	actVersion  = 1
	actPatience = 2 * time.Minute // for one act, which may ask every server
	maxAct      = 64 << 10        // bytes of a request
)

// actRequest asks for an act of an operator.
type actRequest[Q any] struct {
	Version int  `json:"version"`
	Yes     bool `json:"yes"` // do it; without it, only say what would be done
	Act     Q    `json:"act"`
}

// actReply says what was done or would be.
type actReply struct {
	Version   int      `json:"version"`
	Sentences []string `json:"sentences"`
	Done      bool     `json:"done"`
}

var (
	errAway    = errors.New("the agent is not responding")
	errVersion = errors.New("unsupported request version")
)

// service is the agent as both ends of its socket know it.
var service = ipc.Service{
	Away: errAway, Units: []string{"muster", "muster-fetch"},
	Errors: ipc.Errors{
		{agent.ErrNotReady, "not-ready", http.StatusServiceUnavailable},
		{agent.ErrRefused, "refused", http.StatusForbidden},
		{bootstrap.ErrInvalid, "bad-input", http.StatusUnprocessableEntity},
		{errVersion, "invalid", http.StatusBadRequest},
	},
	Other:      "failed",
	MaxRequest: maxAct, MaxAnswer: math.MaxInt64,
}

// handleAct serves one act. do returns the sentences of its plan, and does it
// only when yes is set. An error that wraps agent.ErrNotReady or agent.ErrRefused
// gives the command its exit code.
func handleAct[Q any](mux *http.ServeMux, name string, do func(ctx context.Context, yes bool, act Q) ([]string, error)) {
	handleAnswer(mux, name, maxAct, func(ctx context.Context, yes bool, act Q) (actReply, error) {
		sentences, err := do(ctx, yes, act)
		return actReply{Version: actVersion, Sentences: sentences, Done: yes}, err
	})
}

// handleAnswer serves one act that has an answer of its own, with a request of at most
// so many bytes.
func handleAnswer[Q, R any](mux *http.ServeMux, name string, most int64, do func(ctx context.Context, yes bool, act Q) (R, error)) {
	s := service
	s.MaxRequest = most
	ipc.Handle(mux, s, "POST /v1/"+name, func(ctx context.Context, request actRequest[Q]) (answer R, err error) {
		if request.Version != actVersion {
			return answer, fmt.Errorf("%w %d, expected %d; if this binary is newer than the agent, run systemctl restart muster", errVersion, request.Version, actVersion)
		}
		ctx, cancel := context.WithTimeout(ctx, actPatience)
		defer cancel()
		return do(ctx, request.Yes, request.Act)
	})
}

// askAct asks the agent for an act.
func askAct[Q any](ctx context.Context, socket, name string, yes bool, act Q) (actReply, error) {
	return askAnswer[Q, actReply](ctx, socket, name, yes, act)
}

// askAnswer asks the agent for an act that has an answer of its own.
func askAnswer[Q, R any](ctx context.Context, socket, name string, yes bool, act Q) (reply R, err error) {
	ctx, cancel := context.WithTimeout(ctx, actPatience+5*time.Second)
	defer cancel()
	err = service.Client(socket).Post(ctx, "/v1/"+name, actRequest[Q]{Version: actVersion, Yes: yes, Act: act}, &reply)
	return reply, coded(err)
}

// read asks the agent for what a command shows.
func read[A any](ctx context.Context, socket, name string, patience time.Duration) (answer A, err error) {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	err = service.Client(socket).Get(ctx, "/v1/"+name, &answer)
	return answer, coded(err)
}

// sameVersion refuses an answer of another version than this program knows.
func sameVersion(name string, theirs, ours int) error {
	if theirs != ours {
		return fmt.Errorf("the agent returned %s version %d, but this binary expects version %d; run systemctl restart muster", name, theirs, ours)
	}
	return nil
}

// coded gives an error of the agent its exit code.
func coded(err error) error {
	switch {
	case errors.Is(err, fs.ErrPermission), errors.Is(err, agent.ErrRefused):
		return cli.Exit(cli.Permission, err)
	case errors.Is(err, errAway), errors.Is(err, agent.ErrNotReady), errors.Is(err, context.Canceled):
		return cli.Exit(cli.Unavailable, err)
	case errors.Is(err, bootstrap.ErrInvalid):
		return cli.Exit(cli.Data, err)
	}
	return err
}

// Shared by all commands that change nothing without --yes.
const (
	yesUsage = "apply the change (default: dry run)"
	dryRun   = "Dry run: nothing was changed. Add --yes to proceed."
)

// request are the flags of a command that asks the agent for an act.
type request struct {
	socket string
	yes    bool
}

func (r *request) flags(set *flag.FlagSet) {
	set.BoolVar(&r.yes, "yes", false, yesUsage)
	set.StringVar(&r.socket, "socket", layout.Socket, "the `path` of the agent's socket")
}

// act is a command that asks the agent for the act of its name. flags declares its own
// flags, and returns what makes the request of them and of the word beside them.
func act[Q any](name, summary, help string, words int, flags func(*flag.FlagSet) func(word string) (Q, error)) cli.Command {
	return cli.Command{Name: name, Summary: summary, Help: help, Words: words, Flags: func(set *flag.FlagSet) cli.Run {
		var r request
		r.flags(set)
		read := flags(set)
		return func(ctx context.Context, s cli.Streams, words []string) error {
			act, err := read(strings.Join(words, ""))
			if cli.CodeOf(err) == cli.Permission {
				return err
			} else if err != nil {
				return cli.Wrong(err)
			}
			return runAct(ctx, s.Out, r.socket, name, r.yes, act)
		}
	}}
}

// runAct asks for an act and prints what the agent says to it.
func runAct[Q any](ctx context.Context, stdout io.Writer, socket, name string, yes bool, act Q) error {
	reply, err := askAct(ctx, socket, name, yes, act)
	if err != nil {
		return err
	}
	for _, sentence := range reply.Sentences {
		fmt.Fprintln(stdout, sentence)
	}
	if !reply.Done {
		fmt.Fprintln(stdout, dryRun)
	}
	return nil
}
