// Package session holds what all features share during one run of the agent: this server's identity,
// the status board, the fence, the local directory and the registration in it, the clock checks, and
// the lock that lets one control plane at a time change etcd. It also provides retries and calls to
// peers. It depends on no feature.
package session
