package main

import (
	"context"
	"fmt"

	"github.com/mustermetal/muster/pkg/cli"
	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/election"
)

// findCA asks a server for the cluster's CA hash. It trusts only the server that ssh has
// authenticated, and not what other servers have reported to that server.
func findCA(ctx context.Context, s cli.Streams, conn *connection, c cluster.Cluster) (string, error) {
	servers, err := conn.to(s, c)
	if err != nil {
		return "", err
	}
	p := poller{servers: servers}
	defer p.close()
	status, err := p.status(ctx)
	if err != nil {
		return "", err
	}
	for _, m := range status.Members() {
		if d := m.Decree; m.Name == p.session.Name && d.State == string(election.PhaseSealed) && cluster.IsCAHash(d.CAHash) {
			fmt.Fprintf(s.Err, "note: %s reports the cluster CA %s\n", m.Name, d.CAHash)
			return d.CAHash, nil
		}
	}
	return "", fmt.Errorf("%s is not part of a formed cluster yet; run userdata wait first", p.session.Name)
}
