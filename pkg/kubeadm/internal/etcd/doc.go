// Package etcd is a client for etcd's JSON gateway (etcd 3.5 to 3.7).
//
// It owns the requests that muster sends to a member: membership, health, status,
// alarms, hash comparison, snapshots and defragmentation. It reads no files and
// makes no policy decisions: pkg/kubeadm supplies the credentials and decides
// when an operation is safe.
package etcd
