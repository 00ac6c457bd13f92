package machine

import (
	"context"
	"fmt"
	"log/slog"
	"strconv"
	"strings"
	"time"

	"github.com/mustermetal/muster/pkg/agent"
	"github.com/mustermetal/muster/pkg/cloudinit"
	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/durable"
	"github.com/mustermetal/muster/pkg/identity"
	"github.com/mustermetal/muster/pkg/layout"
	"github.com/mustermetal/muster/pkg/machine/internal/keys"
	"github.com/mustermetal/muster/pkg/member"
	"github.com/mustermetal/muster/pkg/rpc"
	"github.com/mustermetal/muster/pkg/systemd"
)

// ShakeHands asks a server's enrolment port with a certificate by the first of the
// secrets, and takes one by any of them for an answer.
func ShakeHands(ctx context.Context, spec cluster.Spec, secrets []cluster.Secret, self identity.Subject, other member.Member) error {
	const timeout = 5 * time.Second
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	ring, err := EnrolmentRing(spec.ID, secrets, self)
	if err != nil {
		return err
	}
	_, err = rpc.NewClient(spec.Ports.Enrolment, ring.ClientConfig, keys.Identify).Status(ctx, agent.Peer{Inst: other.Inst, Address: other.Address})
	return err
}

// EnrolmentRing is a certificate by the first of the secrets, and belief in all of them.
func EnrolmentRing(specID string, secrets []cluster.Secret, self identity.Subject) (*identity.Keyring, error) {
	var derived []identity.Keys
	for _, s := range secrets {
		k, err := identity.Derive(s, specID)
		if err != nil {
			return nil, err
		}
		derived = append(derived, k)
	}
	return keys.EnrolmentRing(derived[0], derived, self)
}

// ReplaceClusterFile replaces the cluster file and starts the agent anew, which reads it once.
func ReplaceClusterFile(ctx context.Context, path string, c cluster.Cluster) error {
	data, err := cluster.MarshalServer(c)
	if err != nil {
		return err
	}
	units, err := systemd.Open(ctx, layout.UnitDir, durable.WriteFile)
	if err != nil {
		return err
	}
	defer units.Close()
	if err := durable.WriteFile(path, data, 0o600); err != nil {
		return fmt.Errorf("writing the cluster file: %w", err)
	}
	if err := units.Restart(ctx, layout.UnitAgent); err != nil {
		return fmt.Errorf("wrote the cluster file, but cannot restart the agent: %w (run systemctl restart muster)", err)
	}
	return nil
}

// ScrubUserData takes the secrets of the cluster file out of what else keeps them here.
func ScrubUserData(ctx context.Context, c cluster.Cluster, log *slog.Logger) {
	files, err := scrubber(c).Run(ctx)
	if len(files) > 0 {
		log.Info("removed the cluster secret from cloud-init's copies of the user-data", "files", strings.Join(files, " "))
	}
	if err != nil {
		log.Warn("cannot remove the cluster secret from the user-data", "error", err)
	}
}

// scrubber knows both secrets while the one changes for the other: user-data may hold
// either, and cloud-init copies it anew at each boot.
func scrubber(c cluster.Cluster) cloudinit.Scrubber {
	secrets := []string{c.Secret.Reveal(), c.AcceptSecret.Reveal(), c.APIToken.Reveal(), c.Spec.Join.Invitation.Reveal()}
	// A proxy URL is spelled as the user wrote it in the cluster file, and canonically in proxy.env.
	for _, address := range append(c.Spec.ProxyEnv(), c.Spec.Proxy.HTTP, c.Spec.Proxy.HTTPS) {
		_, rest, _ := strings.Cut(address, "://")
		secrets = append(secrets, rest[:strings.LastIndex(rest, "@")+1])
	}
	for _, r := range c.Spec.Registries {
		// YAML may put a password in single or double quotes.
		password := r.Password.Reveal()
		quoted := strconv.Quote(password)
		secrets = append(secrets, password, strings.ReplaceAll(password, "'", "''"), quoted[1:len(quoted)-1])
	}
	return cloudinit.Scrubber{Root: "/", Secrets: secrets, Write: durable.WriteFile, Poll: 5 * time.Second}
}
