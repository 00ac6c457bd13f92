package snapshot

import (
	"context"
	"errors"
	"testing"
	"time"
)

// The fake etcd ignores the context, so only the work on the files can notice its end.
func TestFileWorkStopsWithItsContext(t *testing.T) {
	s := newServer(t)
	one := s.save()
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if err := s.TestRestore(ctx, one); !errors.Is(err, context.Canceled) || errors.Is(err, ErrDamaged) {
		t.Errorf("the test restore ended with %v", err)
	}
	if _, err := s.Save(ctx, "cp1", time.Time{}); !errors.Is(err, context.Canceled) || len(s.List()) != 1 {
		t.Errorf("saving ended with %v, and left %d snapshots", err, len(s.List()))
	}
}
