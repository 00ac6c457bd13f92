package membership

import (
	"context"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mustermetal/muster/pkg/bootstrap/internal/seam"
	"github.com/mustermetal/muster/pkg/bootstrap/internal/session"
)

// refusing is a control plane whose API server rejects the agent with an error that contains the
// current time.
type refusing struct{ seam.Kubernetes }

func (refusing) Joined() bool { return true }
func (refusing) ApproveJoins(context.Context) error {
	return fmt.Errorf("x509: certificate has expired or is not yet valid: current time %s is after 1999-12-31T00:00:00Z", time.Now().Format(time.RFC3339))
}

// An API server may reject the agent twice a second for hours.
func TestRefusedApprovalIsLoggedOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		var journal strings.Builder
		s := session.New(session.Deps{Log: slog.New(slog.NewTextHandler(&journal, nil)), Now: time.Now, Disk: refusing{}})
		(&DirectoryRunner{Session: s, kubernetes: refusing{}}).approveJoins(ctx)
		if lines := strings.Count(journal.String(), "\n"); lines != 1 {
			t.Errorf("%d lines in the journal, expected 1", lines)
		}
	})
}
