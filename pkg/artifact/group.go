package artifact

import (
	"context"
	"io"

	"github.com/mustermetal/muster/pkg/internal/share"
	"github.com/mustermetal/muster/pkg/member"
)

// fetchInGroup lets s.Group choose between a peer's copy and the other sources.
func (s *Store) fetchInGroup(ctx context.Context, items []item, peers func() []Peer, done func(item, error)) {
	var artifacts []share.Artifact
	for _, it := range items {
		artifacts = append(artifacts, share.Artifact{
			SHA256: it.SHA256, Size: it.Size,
			FromMirror: func(ctx context.Context) error { return s.fetch(ctx, it, s.remoteSources(it, peers())) },
			FromPeer: func(ctx context.Context, p share.Peer, open func(context.Context, int64) (io.ReadCloser, error)) error {
				return s.try(ctx, it, source{name: p.Name(), location: p.Name(), open: func(ctx context.Context, offset int64) (io.ReadCloser, int64, error) {
					body, err := open(ctx, offset)
					return body, offset, err
				}}, false)
			},
			Waiting: func(p share.Peer) {
				s.progress.setSource(member.Download{Name: it.name, From: p.Name(), Waiting: true})
			},
			Done: func(err error) { done(it, err) },
		})
	}
	s.Group.Fetch(ctx, artifacts)
}
