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

// healthPatience is for one etcd member to say that it is healthy; one that has no
// leader takes longer and is not.
const healthPatience = 3 * time.Second

// Member is what etcd says of a member.
type Member struct {
	ID         string   `json:"ID"`
	Name       string   `json:"name"` // empty until it has started once
	PeerURLs   []string `json:"peerURLs"`
	ClientURLs []string `json:"clientURLs"`
	IsLearner  bool     `json:"isLearner"`
}

// List is of all members, by the path of etcd's JSON gateway (etcd 3.5 to 3.7). One that a
// majority agrees on is not to be had without a majority.
func (g Client) List(ctx context.Context, agreed bool) ([]Member, error) {
	var list struct {
		Members []Member `json:"members"`
	}
	err := g.Call(ctx, "/v3/cluster/member/list", map[string]bool{"linearizable": agreed}, &list)
	return list.Members, err
}

// HasVoter says whether one of them votes.
func (g Client) HasVoter(ctx context.Context, is func(Member) bool) (bool, error) {
	list, err := g.List(ctx, false)
	return slices.ContainsFunc(list, func(m Member) bool { return is(m) && !m.IsLearner }), err
}

func (g Client) HasMember(ctx context.Context, node string, address netip.Addr) (bool, error) {
	list, err := g.List(ctx, true)
	return slices.ContainsFunc(list, func(m Member) bool { return m.Name == node || PeerAddress(m.PeerURLs) == address }), err
}

func (x Member) read() (plan.EtcdMember, error) {
	id, err := strconv.ParseUint(x.ID, 10, 64)
	if err != nil {
		return plan.EtcdMember{}, fmt.Errorf("reading etcd's members: the id %q is no number", x.ID)
	}
	return plan.EtcdMember{ID: id, Name: x.Name, Address: PeerAddress(x.PeerURLs), Learner: x.IsLearner}, nil
}

func (g Client) Learners(ctx context.Context) ([]plan.EtcdMember, error) {
	list, err := g.List(ctx, false)
	if err != nil {
		return nil, err
	}
	var out []plan.EtcdMember
	for _, x := range list {
		m, err := x.read()
		if err != nil {
			return nil, err
		}
		if m.Learner {
			out = append(out, m)
		}
	}
	return out, nil
}

func (g Client) Members(ctx context.Context) ([]plan.EtcdMember, error) {
	list, err := g.List(ctx, false)
	if err != nil {
		return nil, err
	}
	out := make([]plan.EtcdMember, 0, len(list))
	for _, x := range list {
		m, err := x.read()
		if err != nil {
			return nil, err
		}
		for _, at := range x.ClientURLs {
			answers, healthy, full := Client{g.client, at}.Health(ctx)
			m.Answers, m.Healthy, m.Full = m.Answers || answers, m.Healthy || healthy, m.Full || full
		}
		out = append(out, m)
	}
	return out, nil
}

// Health asks a member for its health, which includes that it knows a leader. One whose
// database is full (alarm NOSPACE) answers 503 too, and says so.
func (g Client) Health(ctx context.Context) (answers, healthy, full bool) {
	ctx, cancel := context.WithTimeout(ctx, healthPatience)
	defer cancel()
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, g.base+"/health", nil)
	if err != nil {
		return false, false, false
	}
	response, err := g.client.Do(request)
	if err != nil {
		return false, false, false
	}
	defer response.Body.Close()
	var said struct{ Reason string }
	if data, err := kubeapi.ReadAnswer(response.Body); err == nil && len(data) > 0 {
		_ = json.Unmarshal(data, &said) // what is no JSON says nothing
	}
	return true, response.StatusCode == http.StatusOK, strings.Contains(said.Reason, "NOSPACE")
}

func (g Client) Remove(ctx context.Context, id uint64) error {
	err := g.RemoveOnce(ctx, strconv.FormatUint(id, 10))
	if err == nil {
		return nil
	}
	members, looked := g.Members(ctx)
	if looked == nil {
		for _, m := range members {
			if m.ID == id {
				return err
			}
		}
		return nil // it is gone: the answer was lost
	}
	return err
}

// RemoveOnce removes a member by the ID that List returned. Unlike Remove, it fails if the member is gone.
func (g Client) RemoveOnce(ctx context.Context, id string) error {
	return g.Call(ctx, "/v3/cluster/member/remove", map[string]string{"ID": id}, nil)
}

// AddLearner adds a learner with the given peer address.
func (g Client) AddLearner(ctx context.Context, at netip.Addr) error {
	return g.Call(ctx, "/v3/cluster/member/add", map[string]any{"peerURLs": []string{PeerURL(at)}, "isLearner": true}, nil)
}

// Promote makes a learner a voting member. It fails until the learner has caught up.
func (g Client) Promote(ctx context.Context, id string) error {
	return g.Call(ctx, "/v3/cluster/member/promote", map[string]string{"ID": id}, nil)
}
