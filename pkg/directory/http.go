package directory

import (
	"context"
	"fmt"
	"net/http"
	"time"

	"github.com/mustermetal/muster/pkg/agent"
	"github.com/mustermetal/muster/pkg/ipc"
	"github.com/mustermetal/muster/pkg/member"
)

// Paths on the socket. All are POST with a JSON document each way; docs/formats.md
// describes them.
const (
	pathClaim      = "/v1/claim"
	pathBind       = "/v1/bind"
	pathMembers    = "/v1/members"
	pathPhase      = "/v1/phase"
	pathAcquire    = "/v1/join/acquire"
	pathRenew      = "/v1/join/renew"
	pathRelease    = "/v1/join/release"
	pathNodes      = "/v1/nodes"
	pathRemove     = "/v1/remove"
	pathApprove    = "/v1/approve"
	pathAdmit      = "/v1/admit"
	pathAdmissions = "/v1/admissions"
	pathTPM        = "/v1/tpm"
	pathRecords    = "/v1/records"
	pathRestore    = "/v1/restore"

	pathSpec        = "/v1/spec"
	pathSpecWrite   = "/v1/spec/write"
	pathSpecRestore = "/v1/spec/restore"
)

// Documents of the requests and answers that have no type of their own.
type (
	nothing    struct{}
	claimReply struct {
		Role member.Role `json:"role"`
	}
	membersList struct {
		Members []member.Member `json:"members"`
	}
	nodesList struct {
		Nodes []Node `json:"nodes"`
	}
	recordsDoc struct {
		Records []member.Record `json:"records"`
	}
	bindDoc struct {
		Inst string `json:"inst"`
		HW   string `json:"hw"`
		Key  string `json:"key"` // sha256:… of the SubjectPublicKeyInfo
	}
	phaseDoc struct {
		Inst   string       `json:"inst"`
		Phase  member.Phase `json:"phase"`
		Detail string       `json:"detail"`
	}
	turnDoc struct {
		Inst  string `json:"inst"`
		Token int64  `json:"token"`
	}
	removeDoc struct {
		Who string `json:"who"` // node name or instance
		Do  bool   `json:"do"`  // without it, only look
	}
	approveDoc struct {
		HW string `json:"hw"`
	}
	admitDoc struct {
		member.Admission
		Key   string `json:"key,omitempty"`
		Limit int    `json:"limit,omitempty"`
	}
	admissionsList struct {
		Admissions []member.Admission `json:"admissions"`
	}
	specAsked struct {
		Known int64 `json:"known"` // the revision whose text the caller has; -1: none
	}
	specFound struct {
		Spec *member.Spec `json:"spec,omitempty"`
	}
	specDoc struct {
		member.Spec
		Expected uint64 `json:"expected"` // the revision before
	}
)

// service is the directory's process as both ends know it.
var service = ipc.Service{
	Away: ErrUnavailable, Units: []string{"muster-directory"},
	Errors: ipc.Errors{
		{ErrInvalid, "invalid", http.StatusBadRequest},
		{ErrUnknownMember, "unknown-member", http.StatusNotFound},
		{ErrNotControlPlane, "not-control-plane", http.StatusForbidden},
		{ErrNameTaken, "name-taken", http.StatusConflict},
		{ErrFirstTaken, "first-taken", http.StatusConflict},
		{ErrKeyTaken, "key-taken", http.StatusConflict},
		{ErrRevoked, "revoked", http.StatusForbidden},
		{ErrSurplus, "surplus", http.StatusConflict},
		{ErrNotAdmitted, "not-admitted", http.StatusConflict},
		{ErrMustStay, "must-stay", http.StatusConflict},
		{ErrStale, "stale", http.StatusConflict},
		{ErrLockLost, "lock-lost", http.StatusConflict},
		{ErrFalse, "false-directory", http.StatusMisdirectedRequest},
		{ErrRefused, "refused", http.StatusForbidden},
		{ErrUnavailable, "unavailable", http.StatusServiceUnavailable},
	},
	Other: "internal",
	// A few thousand records, or a spec, which JSON may write with two bytes for one;
	// thousands of members.
	MaxRequest: 2 << 20, MaxAnswer: 16 << 20,
	Idle: 2,
}

// handler serves the store's operations.
func (s *store) handler() http.Handler {
	mux := http.NewServeMux()
	handle(mux, pathClaim, func(ctx context.Context, c member.Claim) (claimReply, error) {
		role, err := s.ClaimRole(ctx, c)
		return claimReply{role}, err
	})
	handle(mux, pathBind, func(ctx context.Context, b bindDoc) (nothing, error) {
		return nothing{}, s.BindKey(ctx, b.Inst, b.HW, b.Key)
	})
	handle(mux, pathMembers, func(ctx context.Context, _ nothing) (membersList, error) {
		list, err := s.Members(ctx)
		return membersList{list}, err
	})
	handle(mux, pathPhase, func(ctx context.Context, p phaseDoc) (nothing, error) {
		return nothing{}, s.SetPhase(ctx, p.Inst, p.Phase, p.Detail)
	})
	handle(mux, pathAcquire, func(ctx context.Context, t turnDoc) (agent.JoinTurn, error) {
		return s.AcquireJoin(ctx, t.Inst)
	})
	handle(mux, pathRenew, func(ctx context.Context, t turnDoc) (nothing, error) {
		return nothing{}, s.RenewJoin(ctx, t.Inst, t.Token)
	})
	handle(mux, pathRelease, func(ctx context.Context, t turnDoc) (nothing, error) {
		return nothing{}, s.ReleaseJoin(ctx, t.Inst, t.Token)
	})
	handle(mux, pathNodes, func(ctx context.Context, _ nothing) (nodesList, error) {
		list, err := s.Nodes(ctx)
		return nodesList{list}, err
	})
	handle(mux, pathRemove, func(ctx context.Context, r removeDoc) (member.Removal, error) {
		return s.Remove(ctx, r.Who, r.Do)
	})
	handle(mux, pathApprove, func(ctx context.Context, a approveDoc) (nothing, error) {
		return nothing{}, s.Approve(ctx, a.HW)
	})
	handle(mux, pathRecords, func(ctx context.Context, _ nothing) (recordsDoc, error) {
		list, err := s.Records(ctx)
		return recordsDoc{list}, err
	})
	handle(mux, pathRestore, func(ctx context.Context, r recordsDoc) (nothing, error) {
		return nothing{}, s.Restore(ctx, r.Records)
	})
	handle(mux, pathSpec, func(ctx context.Context, q specAsked) (specFound, error) {
		spec, err := s.Spec(ctx, q.Known)
		return specFound{spec}, err
	})
	handle(mux, pathSpecWrite, func(ctx context.Context, d specDoc) (nothing, error) {
		return nothing{}, s.WriteSpec(ctx, d.Spec, d.Expected)
	})
	handle(mux, pathSpecRestore, func(ctx context.Context, spec member.Spec) (nothing, error) {
		return nothing{}, s.RestoreSpec(ctx, spec)
	})
	s.handleDoor(mux)
	return mux
}

func (s *store) handleDoor(mux *http.ServeMux) {
	handle(mux, pathAdmit, func(ctx context.Context, a admitDoc) (nothing, error) {
		return nothing{}, s.Admit(ctx, a.Admission, a.Key, a.Limit)
	})
	handle(mux, pathAdmissions, func(ctx context.Context, _ nothing) (admissionsList, error) {
		list, err := s.Admissions(ctx)
		return admissionsList{list}, err
	})
	handle(mux, pathTPM, func(ctx context.Context, b bindDoc) (nothing, error) {
		return nothing{}, s.RecordTPM(ctx, b.Inst, b.Key)
	})
}

func handle[Request, Reply any](mux *http.ServeMux, path string, f func(context.Context, Request) (Reply, error)) {
	ipc.Handle(mux, service, "POST "+path, f)
}

// serve serves the socket until ctx ends.
func (n *node) serve(ctx context.Context) error {
	c := n.config
	listener, err := ipc.Listen(c.Socket)
	if err != nil {
		return err
	}
	c.say(ctx, fmt.Sprintf("serving the directory (epoch %d, generation %d) at %s", c.Epoch, c.Generation, c.Address))
	if c.Ready != nil {
		c.Ready()
	}
	return ipc.Serve(ctx, listener, n.store.handler(), 2*time.Second)
}
