// Package remote runs commands on a cluster's servers through the system's ssh.
//
// A Cluster finds a suitable server and returns a Session, which runs any number of commands over
// one connection. Only connecting is retried; the package never repeats a command.
//
// The server needs sshd, sh and coreutils, and nothing from the agent, so every release works.
// session.sh is the server's side of the protocol.
package remote
