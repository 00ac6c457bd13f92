// Package allowlist maintains the members' addresses in the firewall of a cluster with public node
// addresses. Control planes derive the list from the directory, and other servers fetch it from them.
// Every server stores its copy, so that it admits the members after a reboot without asking anyone.
package allowlist
