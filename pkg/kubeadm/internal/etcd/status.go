package etcd

import (
	"cmp"
	"context"
	"errors"
	"strings"
	"syscall"

	"github.com/mustermetal/muster/pkg/member"
)

// Status is what a member says of itself, with or without a leader.
type Status struct {
	Header struct {
		Cluster  string `json:"cluster_id"`
		Member   string `json:"member_id"`
		Revision int64  `json:"revision,string"`
	}
	Version, Leader string
	Errors          []string
	Index           uint64 `json:"raftAppliedIndex,string"`
	DBSize          int64  `json:"dbSize,string"`
	DBSizeInUse     int64  `json:"dbSizeInUse,string"`
	Quota           int64  `json:"dbSizeQuota,string"`
}

// DefaultQuota applies without --quota-backend-bytes.
const DefaultQuota = 2 << 30

// Status returns the member's status.
func (g Client) Status(ctx context.Context) (s Status, err error) {
	err = g.Call(ctx, "/v3/maintenance/status", struct{}{}, &s)
	return s, err
}

func (g Client) MemberStatus(ctx context.Context) member.EtcdStatus {
	s, err := g.Status(ctx)
	if err != nil {
		return member.EtcdStatus{Down: errors.Is(err, syscall.ECONNREFUSED)}
	}
	out := member.EtcdStatus{Cluster: s.Header.Cluster, Leader: s.Leader != "" && s.Leader != "0", Revision: s.Header.Revision, Index: s.Index, Full: strings.Contains(strings.Join(s.Errors, " "), "NOSPACE")}
	out.Size, out.SizeInUse, out.Quota = s.DBSize, s.DBSizeInUse, max(0, cmp.Or(s.Quota, DefaultQuota)) // negative: no quota
	members, _ := g.List(ctx, false)                                                                    // a learner lists none
	for _, m := range members {
		if !m.IsLearner {
			out.Voters = append(out.Voters, member.EtcdVoter{Name: m.Name, Address: PeerAddress(m.PeerURLs)})
		}
	}
	return out
}
