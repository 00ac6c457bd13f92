package etcd

import (
	"cmp"
	"context"
	"errors"
	"strings"
	"syscall"

	"github.com/mustermetal/muster/pkg/member"
)

// Status is a member's own status, which it reports even without a leader.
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
func (c Client) Status(ctx context.Context) (s Status, err error) {
	err = c.Call(ctx, "/v3/maintenance/status", struct{}{}, &s)
	return s, err
}

// MemberStatus returns the status and the voters. If the request fails, only Down may be set.
func (c Client) MemberStatus(ctx context.Context) member.EtcdStatus {
	s, err := c.Status(ctx)
	if err != nil {
		return member.EtcdStatus{Down: errors.Is(err, syscall.ECONNREFUSED)}
	}
	out := member.EtcdStatus{Cluster: s.Header.Cluster, Leader: s.Leader != "" && s.Leader != "0", Revision: s.Header.Revision, Index: s.Index, Full: strings.Contains(strings.Join(s.Errors, " "), "NOSPACE")}
	out.Size, out.SizeInUse, out.Quota = s.DBSize, s.DBSizeInUse, max(0, cmp.Or(s.Quota, DefaultQuota)) // negative: no quota
	members, _ := c.List(ctx, false)                                                                    // a learner rejects this request
	for _, m := range members {
		if !m.IsLearner {
			out.Voters = append(out.Voters, member.EtcdVoter{Name: m.Name, Address: PeerAddress(m.PeerURLs)})
		}
	}
	return out
}
