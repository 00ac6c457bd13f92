package kubeadm

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"
)

const snapshotPiece = `{"result":{"blob":"YWJj"}}` + "\n" // abc

func TestStream(t *testing.T) {
	s := newEtcdSite(t)
	for _, c := range []struct {
		name, body string
		status     int
		stall      time.Duration
		want       string // the data, or part of the error
	}{
		{"complete", snapshotPiece + snapshotPiece, 200, 0, "abcabc"},
		{"refused", "", 503, 0, "etcd returned 503"},
		{"ended by etcd", snapshotPiece + `{"error":{"message":"server stopped"}}`, 200, 0, "server stopped"},
		{"cut short", snapshotPiece + `{"result":`, 200, 0, "unexpected EOF"},
		{"stalled", snapshotPiece, 200, 200 * time.Millisecond, "no data received for 200ms"},
	} {
		t.Run(c.name, func(t *testing.T) {
			s.serve(t, 0, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				io.Copy(io.Discard, r.Body)
				w.WriteHeader(c.status)
				fmt.Fprint(w, c.body)
				if c.stall > 0 {
					w.(http.Flusher).Flush()
					<-r.Context().Done()
				}
			}))
			var got strings.Builder
			stall := streamStall
			if c.stall > 0 {
				stall = c.stall
			}
			err := s.stream(t.Context(), &got, stall)
			if err == nil && got.String() != c.want || err != nil && !strings.Contains(err.Error(), c.want) {
				t.Errorf("got %q, %v; want %q", got.String(), err, c.want)
			}
		})
	}
}

type writerFunc func([]byte) (int, error)

func (f writerFunc) Write(p []byte) (int, error) { return f(p) }

func TestNoDefragmentationDuringStream(t *testing.T) {
	s := newEtcdSite(t)
	s.serve(t, 0, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/v3/maintenance/snapshot" {
			t.Errorf("%s during a snapshot", r.URL.Path)
		}
		fmt.Fprint(w, snapshotPiece)
	}))
	err := s.Stream(t.Context(), writerFunc(func([]byte) (int, error) {
		ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
		defer cancel()
		return 0, EtcdDefragmenter{Kubeadm: s.Kubeadm}.Defragment(ctx)
	}))
	if !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("got %v, want the defragmentation to wait", err)
	}
}
