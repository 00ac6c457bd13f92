// Package rpc carries the calls between agents: JSON over HTTP over mutual TLS,
// on two ports of the private address. The enrolment port takes any holder of
// the cluster's secret and can only vote, enrol, read status and copy pinned artifacts;
// the agent port takes only certificates of the agent CA. Who is calling is
// read from the certificate, never from the body.
//
// Floor 2, for muster's own programs. It holds no decision: servers call the interfaces given to them.
// docs/formats.md describes the wire format, whose version is in every path.
package rpc

const (
	// maxBody bounds a reply. The largest is a members list: 1,000 servers make about
	// 300 KiB.
	maxBody = 2 << 20
	// maxRequest bounds a request. The largest may be a message of the fence.
	maxRequest = 512 << 10
)

type none struct{}

// failure is the body of every answer that is not 200.
type failure struct {
	Error string `json:"error"`
}
