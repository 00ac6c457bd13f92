package kubeadm

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/netip"
	"net/url"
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

// etcdGateway is the JSON gateway of the etcd of this server.
type etcdGateway struct {
	client *http.Client
	base   string // https://address:port
}

func (k *Kubeadm) etcdGateway() (etcdGateway, error) {
	at, err := localServer(k.Root)
	if err != nil {
		return etcdGateway{}, err
	}
	client, err := k.etcdClient()
	return etcdGateway{client: client, base: etcdBase(at.Addr())}, err
}

// EtcdMembers lists the members of etcd and asks each whether it is healthy.
func (k *Kubeadm) EtcdMembers(ctx context.Context) ([]plan.EtcdMember, error) {
	g, err := k.etcdGateway()
	if err != nil {
		return nil, err
	}
	defer g.client.CloseIdleConnections()
	return g.members(ctx)
}

// EtcdLearners lists the members that have no vote, and asks none of them or the others
// anything: one that has just got its vote would keep the caller waiting (see Votes).
func (k *Kubeadm) EtcdLearners(ctx context.Context) ([]plan.EtcdMember, error) {
	g, err := k.etcdGateway()
	if err != nil {
		return nil, err
	}
	defer g.client.CloseIdleConnections()
	return g.learners(ctx)
}

// EtcdHas says whether etcd has a member of a node's name or at its address, learner
// or voter, as its majority knows at this moment: the one asked may be behind.
func (k *Kubeadm) EtcdHas(ctx context.Context, node string, address netip.Addr) (bool, error) {
	g, err := k.etcdGateway()
	if err != nil {
		return false, err
	}
	defer g.client.CloseIdleConnections()
	return g.has(ctx, node, address)
}

// RemoveEtcdMember takes a member out, unless it is gone.
func (k *Kubeadm) RemoveEtcdMember(ctx context.Context, id uint64) error {
	g, err := k.etcdGateway()
	if err != nil {
		return err
	}
	defer g.client.CloseIdleConnections()
	return g.remove(ctx, id)
}

// etcdMember is what etcd says of a member.
type etcdMember struct {
	ID         string   `json:"ID"`
	Name       string   `json:"name"` // empty until it has started once
	PeerURLs   []string `json:"peerURLs"`
	ClientURLs []string `json:"clientURLs"`
	IsLearner  bool     `json:"isLearner"`
}

// list is of all members, by the path of etcd's JSON gateway (etcd 3.5 to 3.7). One that a
// majority agrees on is not to be had without a majority.
func (g etcdGateway) list(ctx context.Context, agreed bool) ([]etcdMember, error) {
	var list struct {
		Members []etcdMember `json:"members"`
	}
	err := g.ask(ctx, "/v3/cluster/member/list", map[string]bool{"linearizable": agreed}, &list)
	return list.Members, err
}

// voter says whether one of them votes.
func (g etcdGateway) voter(ctx context.Context, is func(etcdMember) bool) (bool, error) {
	list, err := g.list(ctx, false)
	return slices.ContainsFunc(list, func(m etcdMember) bool { return is(m) && !m.IsLearner }), err
}

func (g etcdGateway) has(ctx context.Context, node string, address netip.Addr) (bool, error) {
	list, err := g.list(ctx, true)
	return slices.ContainsFunc(list, func(m etcdMember) bool { return m.Name == node || peerAddress(m.PeerURLs) == address }), err
}

// peerAddress is where the other members reach one.
func peerAddress(urls []string) (at netip.Addr) {
	for _, peer := range urls {
		if u, err := url.Parse(peer); err == nil {
			at, _ = netip.ParseAddr(u.Hostname())
		}
	}
	return at
}

func (x etcdMember) read() (plan.EtcdMember, error) {
	id, err := strconv.ParseUint(x.ID, 10, 64)
	if err != nil {
		return plan.EtcdMember{}, fmt.Errorf("reading etcd's members: the id %q is no number", x.ID)
	}
	return plan.EtcdMember{ID: id, Name: x.Name, Address: peerAddress(x.PeerURLs), Learner: x.IsLearner}, nil
}

func (g etcdGateway) learners(ctx context.Context) ([]plan.EtcdMember, error) {
	list, err := g.list(ctx, false)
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

func (g etcdGateway) members(ctx context.Context) ([]plan.EtcdMember, error) {
	list, err := g.list(ctx, false)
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
			answers, healthy, full := g.health(ctx, at)
			m.Answers, m.Healthy, m.Full = m.Answers || answers, m.Healthy || healthy, m.Full || full
		}
		out = append(out, m)
	}
	return out, nil
}

// health asks a member for its health, which includes that it knows a leader. One whose
// database is full (alarm NOSPACE) answers 503 too, and says so.
func (g etcdGateway) health(ctx context.Context, at string) (answers, healthy, full bool) {
	ctx, cancel := context.WithTimeout(ctx, healthPatience)
	defer cancel()
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, at+"/health", nil)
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

func (g etcdGateway) remove(ctx context.Context, id uint64) error {
	err := g.ask(ctx, "/v3/cluster/member/remove", map[string]string{"ID": strconv.FormatUint(id, 10)}, nil)
	if err == nil {
		return nil
	}
	members, looked := g.members(ctx)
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

// ask sends one question to the gateway, and decodes the answer into out.
func (g etcdGateway) ask(ctx context.Context, path string, question, out any) error {
	body, err := json.Marshal(question)
	if err != nil {
		return fmt.Errorf("asking etcd: %w", err)
	}
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, g.base+path, bytes.NewReader(body))
	if err != nil {
		return fmt.Errorf("asking etcd: %w", err)
	}
	response, err := g.client.Do(request)
	if err != nil {
		return fmt.Errorf("asking etcd: %w", err)
	}
	defer response.Body.Close()
	data, err := kubeapi.ReadAnswer(response.Body)
	if err != nil {
		return fmt.Errorf("reading etcd's answer: %w", err)
	}
	if response.StatusCode != http.StatusOK {
		return fmt.Errorf("etcd answered %s to %s: %s", response.Status, path, kubeapi.Sentence(data))
	}
	if out == nil {
		return nil
	}
	if err := json.Unmarshal(data, out); err != nil {
		return fmt.Errorf("reading etcd's answer to %s: %w", path, err)
	}
	return nil
}

// DeleteNode takes a node out of Kubernetes, unless it is gone.
func (k *Kubeadm) DeleteNode(ctx context.Context, name string) error {
	api, err := k.admin()
	if err != nil {
		return err
	}
	return api.deleteNode(ctx, name)
}

func (a *API) deleteNode(ctx context.Context, name string) error {
	err := a.Call(ctx, http.MethodDelete, nodePath(name), nil, nil)
	if err != nil && !kubeapi.HasCode(err, http.StatusNotFound) {
		return fmt.Errorf("deleting node %s: %w", name, err)
	}
	return nil
}
