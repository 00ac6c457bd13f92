// Package membership manages the servers that the join policy has admitted. On control planes it
// assigns roles, hands out join tokens and CA keys, removes and replaces members, and runs the
// directory. On every server it carries out bootstrap leave and the scale-down of control planes.
package membership
