package gossip

import (
	"bytes"
	"crypto/aes"
	"crypto/cipher"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"time"

	"github.com/hashicorp/go-msgpack/v2/codec"
	"github.com/hashicorp/memberlist"
)

// Once gossip has the member key, a server that has only the secret must still find the cluster
// to knock, and its agent may be of any release. So it gets answers, in memberlist's own format,
// to the two questions that it needs: whether this server is alive, and who the members are.
// Nothing that it says gets into the group, and nothing is kept for it.

// Kinds of memberlist's messages, and what they carry.
const (
	pingMessage     = 0
	ackMessage      = 2
	viewMessage     = 6
	compoundMessage = 7
	sealedMessage   = 10
	checkedMessage  = 12
	labelMessage    = 244
	sealVersion     = 1
)

type (
	ping struct {
		SeqNo            uint32
		Node, SourceNode string
	}
	ack      struct{ SeqNo uint32 }
	viewHead struct{ Nodes int }
	viewNode struct {
		Name        string
		Addr        []byte
		Port        uint16
		Meta        []byte
		Incarnation uint32
		State       memberlist.NodeStateType
		Vsn         []uint8
	}
)

// knockKeys are those that let a server knock.
type knockKeys []cipher.AEAD

func newKnockKeys(keys [][]byte) (all knockKeys, err error) {
	for _, key := range keys {
		block, err := aes.NewCipher(key)
		if err != nil {
			return nil, err
		}
		gcm, err := cipher.NewGCMWithRandomNonce(block)
		if err != nil {
			return nil, err
		}
		all = append(all, gcm)
	}
	return all, nil
}

// open returns a message and the key that opened it, or no key.
func (keys knockKeys) open(sealed, context []byte) ([]byte, cipher.AEAD) {
	for _, key := range keys {
		if len(sealed) == 0 || sealed[0] != sealVersion {
			break
		}
		if plain, err := key.Open(nil, nil, sealed[1:], context); err == nil {
			return plain, key
		}
	}
	return nil, nil
}

// knockPacket says whether a packet was a knock, and what to send back.
func (g *Group) knockPacket(keys knockKeys, p *memberlist.Packet) (reply []byte, knock bool) {
	label := []byte(g.config.Label)
	sealed, _, err := memberlist.RemoveLabelHeaderFromPacket(p.Buf)
	plain, key := keys.open(sealed, label)
	if err != nil || key == nil {
		return nil, false
	}
	if len(plain) > 5 && plain[0] == checkedMessage {
		plain = plain[5:]
	}
	if len(plain) > 1 && plain[0] == compoundMessage { // a ping comes first, before the rumours
		plain = plain[min(2+2*int(plain[1]), len(plain)):]
	}
	if len(plain) == 0 || plain[0] != pingMessage {
		return nil, true
	}
	if plain = g.answerKnock(plain, p.From); plain != nil {
		reply, _ = memberlist.AddLabelHeaderToPacket(key.Seal([]byte{sealVersion}, nil, plain, label), g.config.Label) // check has measured it
	}
	return reply, true
}

// knockStream answers a connection that is a knock. Another it returns as it was.
func (g *Group) knockStream(keys knockKeys, c net.Conn) net.Conn {
	const timeout = 10 * time.Second // as memberlist has it
	var read bytes.Buffer
	head := 2 + len(g.config.Label)
	err := c.SetDeadline(time.Now().Add(timeout))
	if err == nil {
		_, err = io.CopyN(&read, c, int64(head+5))
	}
	if err == nil && read.Bytes()[0] == labelMessage && read.Bytes()[head] == sealedMessage {
		_, err = io.CopyN(&read, c, int64(binary.BigEndian.Uint32(read.Bytes()[head+1:])))
	}
	if err != nil {
		_ = c.Close()
		return nil
	}
	context := func(start []byte) []byte { return append(bytes.Clone(start), g.config.Label...) }
	plain, key := keys.open(read.Bytes()[head+5:], context(read.Bytes()[head:head+5]))
	if key == nil {
		return rereadConn{c, io.MultiReader(&read, c)}
	}
	defer c.Close()
	if plain = g.answerKnock(plain, c.RemoteAddr()); plain != nil {
		start := binary.BigEndian.AppendUint32([]byte{sealedMessage}, uint32(1+len(plain)+key.Overhead()))
		_, _ = c.Write(key.Seal(append(start, sealVersion), nil, plain, context(start))) // it asks again
	}
	return nil
}

// rereadConn gives out again what was read of it.
type rereadConn struct {
	net.Conn
	from io.Reader
}

func (r rereadConn) Read(b []byte) (int, error) { return r.from.Read(b) }

// answerKnock returns nothing for what is no question to this server.
func (g *Group) answerKnock(message []byte, from net.Addr) []byte {
	if len(message) == 0 {
		return nil
	}
	var out bytes.Buffer
	format := &codec.MsgpackHandle{}
	in, reply := codec.NewDecoderBytes(message[1:], format), codec.NewEncoder(&out, format)
	var err error
	switch message[0] {
	case pingMessage:
		var p ping
		if in.Decode(&p) != nil || p.Node != "" && p.Node != g.config.Inst {
			return nil
		}
		g.hearGuest(p.SourceNode, from)
		out.WriteByte(ackMessage)
		err = reply.Encode(ack{p.SeqNo})
	case viewMessage:
		out.WriteByte(viewMessage)
		err = g.tellMembers(in, reply)
	}
	if err != nil {
		return nil
	}
	return out.Bytes()
}

// tellMembers answers a view with the group's. A server takes only news with a higher
// incarnation than it has, so each that it has wrong gets the next.
func (g *Group) tellMembers(in *codec.Decoder, reply *codec.Encoder) error {
	peers := g.Peers()
	theirs := make(map[string]viewNode, len(peers))
	for _, p := range peers {
		theirs[p.Inst] = viewNode{}
	}
	var head viewHead
	if err := in.Decode(&head); err != nil {
		return err
	}
	for range head.Nodes {
		var n viewNode
		if err := in.Decode(&n); err != nil {
			return err
		}
		if _, member := theirs[n.Name]; member {
			theirs[n.Name] = n
		}
	}
	err := reply.Encode(viewHead{len(peers)})
	for _, p := range peers {
		meta, odd := encodeMeta(nodeMeta{p.Flags, p.HW, p.Switch})
		n, was := viewNode{Name: p.Inst, Addr: p.Address.AsSlice(), Port: g.config.Port, Meta: meta}, theirs[p.Inst]
		n.Vsn = []uint8{memberlist.ProtocolVersionMin, memberlist.ProtocolVersionMax, memberlist.ProtocolVersion2Compatible, 0, 0, 0}
		if n.Incarnation = was.Incarnation; was.State != memberlist.StateAlive || !bytes.Equal(was.Meta, meta) {
			n.Incarnation++
		}
		err = errors.Join(err, odd, reply.Encode(n))
	}
	return err
}
