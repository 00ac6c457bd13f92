// Package joinpolicy decides which servers may join a formed cluster. On control planes it checks
// invitations and known hardware, lists the join requests that are waiting for approval, and records
// bootstrap approve. It also distributes and rotates the keys that only members hold. The rules
// themselves are pure functions in pkg/door.
package joinpolicy
