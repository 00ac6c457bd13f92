// Package membership decides which servers belong to the cluster. On control planes it enforces the
// join policy (invitations and approvals), assigns roles, hands out join tokens and CA keys, rotates
// the members' keys, removes and replaces members, and runs the directory. On every server it carries
// out bootstrap leave and the scale-down of control planes.
package membership
