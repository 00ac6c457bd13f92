package etcd

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/mustermetal/muster/pkg/kubeapi"
	"github.com/mustermetal/muster/pkg/plan"
)

// healthTimeout bounds one health check. A member without a leader takes longer, and is unhealthy.
const healthTimeout = 3 * time.Second

// Member is an entry in etcd's member list.
type Member struct {
	ID         string   `json:"ID"`
	Name       string   `json:"name"` // empty until it has started once
	PeerURLs   []string `json:"peerURLs"`
	ClientURLs []string `json:"clientURLs"`
	IsLearner  bool     `json:"isLearner"`
}

// List returns all members. A linearizable list needs a quorum; otherwise it may be stale.
func (c Client) List(ctx context.Context, linearizable bool) ([]Member, error) {
	var list struct {
		Members []Member `json:"members"`
	}
	err := c.Call(ctx, "/v3/cluster/member/list", map[string]bool{"linearizable": linearizable}, &list)
	return list.Members, err
}

// HasVoter reports whether a voting member matches.
func (c Client) HasVoter(ctx context.Context, match func(Member) bool) (bool, error) {
	list, err := c.List(ctx, false)
	return slices.ContainsFunc(list, func(m Member) bool { return match(m) && !m.IsLearner }), err
}

// HasMember reports whether a linearizable list has a member with this name or peer address.
func (c Client) HasMember(ctx context.Context, node string, address netip.Addr) (bool, error) {
	list, err := c.List(ctx, true)
	return slices.ContainsFunc(list, func(m Member) bool { return m.Name == node || PeerAddress(m.PeerURLs) == address }), err
}

func (x Member) toPlan() (plan.EtcdMember, error) {
	id, err := strconv.ParseUint(x.ID, 10, 64)
	if err != nil {
		return plan.EtcdMember{}, fmt.Errorf("listing etcd members: invalid member ID %q", x.ID)
	}
	return plan.EtcdMember{ID: id, Name: x.Name, Address: PeerAddress(x.PeerURLs), Learner: x.IsLearner}, nil
}

// Learners returns the learners, without contacting any other member.
func (c Client) Learners(ctx context.Context) ([]plan.EtcdMember, error) {
	list, err := c.List(ctx, false)
	if err != nil {
		return nil, err
	}
	var out []plan.EtcdMember
	for _, x := range list {
		m, err := x.toPlan()
		if err != nil {
			return nil, err
		}
		if m.Learner {
			out = append(out, m)
		}
	}
	return out, nil
}

// Members returns all members with their health.
func (c Client) Members(ctx context.Context) ([]plan.EtcdMember, error) {
	list, err := c.List(ctx, false)
	if err != nil {
		return nil, err
	}
	out := make([]plan.EtcdMember, 0, len(list))
	for _, x := range list {
		m, err := x.toPlan()
		if err != nil {
			return nil, err
		}
		for _, at := range x.ClientURLs {
			reachable, healthy, full := Client{c.client, at}.Health(ctx)
			m.Answers, m.Healthy, m.Full = m.Answers || reachable, m.Healthy || healthy, m.Full || full
		}
		out = append(out, m)
	}
	return out, nil
}

// Health checks the member's health, which includes having a leader. A member with a NOSPACE alarm
// also responds with 503, and names the alarm.
func (c Client) Health(ctx context.Context) (reachable, healthy, full bool) {
	ctx, cancel := context.WithTimeout(ctx, healthTimeout)
	defer cancel()
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, c.base+"/health", nil)
	if err != nil {
		return false, false, false
	}
	response, err := c.client.Do(request)
	if err != nil {
		return false, false, false
	}
	defer response.Body.Close()
	var body struct{ Reason string }
	if data, err := kubeapi.ReadAnswer(response.Body); err == nil && len(data) > 0 {
		_ = json.Unmarshal(data, &body) // a body that is not JSON has no reason
	}
	return true, response.StatusCode == http.StatusOK, strings.Contains(body.Reason, "NOSPACE")
}

// Remove removes a member. It succeeds if the member is already gone.
func (c Client) Remove(ctx context.Context, id uint64) error {
	err := c.RemoveOnce(ctx, strconv.FormatUint(id, 10))
	if err == nil {
		return nil
	}
	members, listErr := c.Members(ctx)
	if listErr == nil {
		for _, m := range members {
			if m.ID == id {
				return err
			}
		}
		return nil // the member was removed, and only the response was lost
	}
	return err
}

// RemoveOnce removes a member by the ID that List returned. Unlike Remove, it fails if the member is gone.
func (c Client) RemoveOnce(ctx context.Context, id string) error {
	return c.Call(ctx, "/v3/cluster/member/remove", map[string]string{"ID": id}, nil)
}

// AddLearner adds a learner with the given peer address.
func (c Client) AddLearner(ctx context.Context, at netip.Addr) error {
	return c.Call(ctx, "/v3/cluster/member/add", map[string]any{"peerURLs": []string{PeerURL(at)}, "isLearner": true}, nil)
}

// Promote makes a learner a voting member. It fails until the learner has caught up.
func (c Client) Promote(ctx context.Context, id string) error {
	return c.Call(ctx, "/v3/cluster/member/promote", map[string]string{"ID": id}, nil)
}
