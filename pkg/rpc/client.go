package rpc

import (
	"bytes"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"sync"
	"time"

	"github.com/mustermetal/muster/pkg/agent"
	"github.com/mustermetal/muster/pkg/ipc"
	"github.com/mustermetal/muster/pkg/member"
)

// Client calls other agents on one port. It keeps connections open, because a
// ballot must not pay for a handshake each time.
type Client struct {
	// TLS returns the configuration for a call to the given instance; the empty
	// string accepts any server of the CA.
	tls  func(inst string) *tls.Config
	who  Identify
	port uint16

	mu    sync.Mutex
	peers map[string]*http.Client // by inst and address
}

// NewClient calls port with the TLS configuration that the callback returns; who
// reads the server's identity from its certificate.
func NewClient(port uint16, config func(inst string) *tls.Config, who Identify) *Client {
	return &Client{tls: config, who: who, port: port, peers: map[string]*http.Client{}}
}

// dialTimeout bounds connecting: on a private fabric a live server answers in
// milliseconds; a dead one should not hold a ballot up.
const dialTimeout = 3 * time.Second

func (c *Client) http(p agent.Peer) *http.Client {
	c.mu.Lock()
	defer c.mu.Unlock()
	key := p.Inst + "@" + p.Address.String()
	if client := c.peers[key]; client != nil {
		return client
	}
	dialer := &net.Dialer{Timeout: dialTimeout, KeepAlive: 15 * time.Second}
	client := &http.Client{
		Transport: &http.Transport{
			DialTLSContext: func(ctx context.Context, network, addr string) (net.Conn, error) {
				// The configuration is read at each dial, so that a rotated certificate is used.
				d := tls.Dialer{NetDialer: dialer, Config: c.tls(p.Inst)}
				return d.DialContext(ctx, network, addr)
			},
			MaxIdleConnsPerHost: 2,
			IdleConnTimeout:     time.Minute,
		},
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
	c.peers[key] = client
	return client
}

// Forget closes the connections, as after a change of certificates.
func (c *Client) Forget() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, client := range c.peers {
		client.CloseIdleConnections()
	}
	c.peers = map[string]*http.Client{}
}

func call[A any](ctx context.Context, c *Client, p agent.Peer, method, path string, request any) (A, error) {
	answer, _, err := callFrom[A](ctx, c, p, method, path, request)
	return answer, err
}

// callFrom also returns who answered, as its certificate says.
func callFrom[A any](ctx context.Context, c *Client, p agent.Peer, method, path string, request any) (answer A, from agent.Caller, err error) {
	var body io.Reader
	if request != nil {
		data, err := json.Marshal(request)
		if err != nil {
			return answer, from, fmt.Errorf("encoding the request for %s: %w", path, err)
		}
		body = bytes.NewReader(data)
	}
	at := netip.AddrPortFrom(p.Address, c.port)
	req, err := http.NewRequestWithContext(ctx, method, "https://"+at.String()+path, body)
	if err != nil {
		return answer, from, fmt.Errorf("request to %s failed: %w", at, err)
	}
	response, err := c.http(p).Do(req)
	if err != nil {
		var long *url.Error // repeats the address, with what a person does not ask for
		if errors.As(err, &long) {
			err = long.Err
		}
		return answer, from, fmt.Errorf("request to %s failed: %w", at, err)
	}
	defer response.Body.Close()
	data, err := io.ReadAll(io.LimitReader(response.Body, maxBody+1))
	if err == nil && len(data) > maxBody {
		err = fmt.Errorf("response exceeds %d bytes", maxBody)
	}
	if err != nil {
		return answer, from, fmt.Errorf("reading the response from %s for %s: %w", at, path, err)
	}
	if response.StatusCode != http.StatusOK {
		return answer, from, refusal(at, path, response.StatusCode, data)
	}
	if err := json.Unmarshal(data, &answer); err != nil {
		return answer, from, fmt.Errorf("reading the response from %s for %s: %w", at, path, err)
	}
	if from, err = c.who(*response.TLS); err != nil {
		return answer, from, fmt.Errorf("reading the certificate of %s: %w", at, err)
	}
	return answer, from, nil
}

func refusal(at netip.AddrPort, path string, code int, body []byte) error {
	var f failure
	if json.Unmarshal(body, &f) != nil || f.Error == "" {
		f.Error = fmt.Sprintf("HTTP status %d", code)
		if code == http.StatusNotFound {
			f.Error = "the remote agent does not support this request; upgrade it"
		}
	}
	err := fmt.Errorf("error from %s for %s: %s", at, path, f.Error) // which names its kind already
	switch code {
	case http.StatusServiceUnavailable:
		return ipc.OfKind(err, agent.ErrNotReady)
	case http.StatusUnauthorized: // the same from every control plane, so it is said once
		return ipc.OfKind(errors.New(f.Error), agent.ErrUnapproved)
	case http.StatusForbidden:
		return ipc.OfKind(err, agent.ErrRefused)
	case http.StatusNotFound:
		return ipc.OfKind(err, agent.ErrNoSuchCall)
	}
	return err
}

// Fence delivers a fence message and returns the replies and who sent them.
func (c *Client) Fence(ctx context.Context, p agent.Peer, message []byte) ([][]byte, agent.Caller, error) {
	raw, from, err := callFrom[[]json.RawMessage](ctx, c, p, http.MethodPost, "/v1/fence", json.RawMessage(message))
	replies := make([][]byte, len(raw))
	for i, r := range raw {
		replies[i] = r
	}
	return replies, from, err
}

// Enrol asks for a certificate of the agent CA.
func (c *Client) Enrol(ctx context.Context, p agent.Peer, request agent.EnrolRequest) (agent.Enrolment, error) {
	return call[agent.Enrolment](ctx, c, p, http.MethodPost, "/v1/enrol", request)
}

// Status asks a server how far it is. Who it is stands in its certificate, and where it
// is was found out by calling it, whatever it says; one without a name has none yet.
func (c *Client) Status(ctx context.Context, p agent.Peer) (member.Status, error) {
	s, from, err := callFrom[member.Status](ctx, c, p, http.MethodGet, "/v1/status", nil)
	if err != nil {
		return s, err
	}
	return saidBy(s, from, p), nil
}

// saidBy takes who a server is from its certificate and its address, not from its word.
func saidBy(s member.Status, from agent.Caller, p agent.Peer) member.Status {
	s.Inst, s.HW, s.Address = from.Inst, from.HW, p.Address
	if s.Name != "" {
		s.Name = member.NameOf(s.Inst, s.Name)
	}
	return s
}

// Members reads the directory. One of an older release passes names on that are none.
func (c *Client) Members(ctx context.Context, p agent.Peer) ([]member.Member, error) {
	rows, err := call[[]member.Member](ctx, c, p, http.MethodGet, "/v1/members", nil)
	for i, m := range rows {
		rows[i].Name = member.NameOf(m.Inst, m.Name)
	}
	return rows, err
}

// ClaimRole asks for a row in the directory.
func (c *Client) ClaimRole(ctx context.Context, p agent.Peer, request agent.RoleRequest) (agent.RoleReply, error) {
	return call[agent.RoleReply](ctx, c, p, http.MethodPost, "/v1/role", request)
}

// ReportPhase tells the directory how far the caller is.
func (c *Client) ReportPhase(ctx context.Context, p agent.Peer, report agent.PhaseReport) error {
	_, err := call[none](ctx, c, p, http.MethodPost, "/v1/phase", report)
	return err
}

// Authorities asks for the cluster's CA keys, sealed to the caller.
func (c *Client) Authorities(ctx context.Context, p agent.Peer, request agent.AuthoritiesRequest) (agent.AuthoritiesReply, error) {
	return call[agent.AuthoritiesReply](ctx, c, p, http.MethodPost, "/v1/authorities", request)
}

// AcquireJoin asks for the turn to join as a control plane.
func (c *Client) AcquireJoin(ctx context.Context, p agent.Peer) (agent.JoinTurn, error) {
	return call[agent.JoinTurn](ctx, c, p, http.MethodPost, "/v1/join/acquire", none{})
}

// RenewJoin shows that the holder of the turn is alive.
func (c *Client) RenewJoin(ctx context.Context, p agent.Peer, turn agent.JoinTurn) error {
	_, err := call[none](ctx, c, p, http.MethodPost, "/v1/join/renew", turn)
	return err
}

// ReleaseJoin gives the turn back.
func (c *Client) ReleaseJoin(ctx context.Context, p agent.Peer, turn agent.JoinTurn) error {
	_, err := call[none](ctx, c, p, http.MethodPost, "/v1/join/release", turn)
	return err
}

// JoinMaterial asks for a bootstrap token and the cluster CA.
func (c *Client) JoinMaterial(ctx context.Context, p agent.Peer) (agent.JoinMaterial, error) {
	return call[agent.JoinMaterial](ctx, c, p, http.MethodPost, "/v1/join/material", none{})
}

// Leave asks for a step of the caller's leave.
func (c *Client) Leave(ctx context.Context, p agent.Peer, request agent.LeaveRequest) (agent.LeaveReply, error) {
	return call[agent.LeaveReply](ctx, c, p, http.MethodPost, "/v1/leave", request)
}

// Encryption asks a control plane how its API server encrypts Secrets.
func (c *Client) Encryption(ctx context.Context, p agent.Peer, request agent.EncryptionRequest) (agent.EncryptionReply, error) {
	return call[agent.EncryptionReply](ctx, c, p, http.MethodPost, "/v1/encryption", request)
}

// SetEncryption gives a control plane other keys for that.
func (c *Client) SetEncryption(ctx context.Context, p agent.Peer, request agent.NewEncryption) error {
	_, err := call[none](ctx, c, p, http.MethodPost, "/v1/encryption/set", request)
	return err
}

// Standing asks a control plane whether the caller was removed.
func (c *Client) Standing(ctx context.Context, p agent.Peer) (agent.Standing, error) {
	return call[agent.Standing](ctx, c, p, http.MethodGet, "/v1/standing", nil)
}

// Spec asks for the cluster's spec, whose text comes only when it is another revision
// than the known one.
func (c *Client) Spec(ctx context.Context, p agent.Peer, request agent.SpecRequest) (member.Spec, error) {
	return call[member.Spec](ctx, c, p, http.MethodPost, "/v1/spec", request)
}

// Keys asks a control plane for what members trust, as far as the caller lacks it.
func (c *Client) Keys(ctx context.Context, p agent.Peer, request agent.KeysRequest) (agent.KeysReply, error) {
	return call[agent.KeysReply](ctx, c, p, http.MethodPost, "/v1/keys", request)
}

// Look has a server check itself.
func (c *Client) Look(ctx context.Context, p agent.Peer, request agent.LookRequest) (agent.LookReply, error) {
	reply, from, err := callFrom[agent.LookReply](ctx, c, p, http.MethodPost, "/v1/look", request)
	reply.Status = saidBy(reply.Status, from, p)
	return reply, err
}

// Upkeep asks a control plane for a step of the caller's upkeep.
func (c *Client) Upkeep(ctx context.Context, p agent.Peer, request agent.UpkeepRequest) (agent.UpkeepReply, error) {
	return call[agent.UpkeepReply](ctx, c, p, http.MethodPost, "/v1/upkeep", request)
}

// Snapshots asks a server which it has.
func (c *Client) Snapshots(ctx context.Context, p agent.Peer, request agent.SnapshotsRequest) ([]member.Snapshot, error) {
	return call[[]member.Snapshot](ctx, c, p, http.MethodPost, "/v1/snapshots", request)
}

// Restore delivers a message of the vote on restores, which carries its own signatures.
func (c *Client) Restore(ctx context.Context, p agent.Peer, message []byte) ([]byte, error) {
	return call[json.RawMessage](ctx, c, p, http.MethodPost, "/v1/restore", json.RawMessage(message))
}
