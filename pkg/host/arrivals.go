package host

import (
	"context"
	"errors"

	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/member"
)

// eachFetcher is an optional extension of Artifacts that announces each artifact as it arrives.
type eachFetcher interface {
	FetchEach(ctx context.Context, pins []cluster.Pin, report func(member.Fetching), arrived func(cluster.Pin)) error
}

// fetchAndUse calls use for one pin at a time, while the other pins are still downloading.
// The downloads continue after use has failed, because other servers may be waiting for them.
func (h *Host) fetchAndUse(ctx context.Context, pins []cluster.Pin, report func(member.Fetching), use func(cluster.Pin) error) error {
	if len(pins) == 0 {
		return nil
	}
	arrivals := make(chan cluster.Pin, len(pins))
	var fetchErr, useErr error
	go func() {
		defer close(arrivals)
		if each, ok := h.Artifacts.(eachFetcher); ok {
			fetchErr = each.FetchEach(ctx, pins, report, func(p cluster.Pin) { arrivals <- p })
		} else if fetchErr = h.Artifacts.Fetch(ctx, pins, report); fetchErr == nil {
			for _, p := range pins {
				arrivals <- p
			}
		}
	}()
	for p := range arrivals {
		if useErr == nil {
			useErr = use(p)
		}
	}
	return errors.Join(fetchErr, useErr)
}

// after returns a report function that adds the totals of an earlier fetch.
func after(earlier member.Fetching, report func(member.Fetching)) func(member.Fetching) {
	return func(f member.Fetching) {
		f.Done, f.Items = f.Done+earlier.Done, f.Items+earlier.Items
		f.Bytes, f.Size = f.Bytes+earlier.Bytes, f.Size+earlier.Size
		report(f)
	}
}
