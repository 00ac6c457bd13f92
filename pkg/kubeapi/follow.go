package kubeapi

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"net/http"
	"slices"
	"time"
)

// Pauses between two attempts grow from the first to the longest.
const (
	firstPause   = 200 * time.Millisecond
	longestPause = 15 * time.Second
)

// Follower is told of a collection.
type Follower[O any] struct {
	// Dial makes the client for each attempt: the certificate of a kubelet is renewed.
	Dial func() (*API, error)
	Path Path
	// Changed gets all objects, in the order of their names: once they were read, after
	// each change, and when the API server answers again after Lost.
	Changed func([]O)
	// Lost gets the reason why changes are not seen now, after each attempt.
	Lost func(error)
}

// Follow keeps a collection in memory until ctx ends.
func (f Follower[O]) Follow(ctx context.Context) {
	c := collection[O]{Follower: f}
	for pause := firstPause; ; pause = min(2*pause, longestPause) {
		began := time.Now()
		err := c.attempt(ctx)
		if ctx.Err() != nil {
			return
		}
		// A version that became too old is no loss: everything is read anew.
		if err != nil && !HasCode(err, http.StatusGone) {
			f.Lost(err)
		}
		if time.Since(began) > longestPause {
			pause = firstPause
		}
		select {
		case <-ctx.Done():
			return
		case <-time.After(pause/2 + rand.N(pause)):
		}
	}
}

// collection is what a Follower knows.
type collection[O any] struct {
	Follower[O]
	objects map[string]O // by namespace and name
	version string       // that the objects have at least
	current bool         // a watch can go on from the version
}

// attempt reads all objects, unless the last watch ended well, and then the changes.
func (c *collection[O]) attempt(ctx context.Context) error {
	api, err := c.Dial()
	if err != nil {
		c.current = false // who heard of the loss must hear that it is over
		return err
	}
	if !c.current {
		if err := c.list(ctx, api); err != nil {
			return err
		}
	}
	err = api.Watch(ctx, c.Path, c.version, c.event)
	// After any error the objects are read anew. A restored etcd counts from an earlier
	// version on, and a watch would wait in silence until that is reached.
	c.current = err == nil
	return err
}

func (c *collection[O]) list(ctx context.Context, api *API) error {
	all, version, err := list[item[O]](ctx, api, c.Path, c.version)
	if HasCode(err, http.StatusGone) || HasCode(err, http.StatusGatewayTimeout) {
		c.version = "" // unknown here, as after a restore: the next attempt takes what there is
	}
	if err != nil {
		return err
	}
	c.objects, c.version = map[string]O{}, version
	for _, i := range all {
		c.objects[i.key()] = i.object
	}
	c.tell()
	return nil
}

func (c *collection[O]) event(e Event) error {
	var i item[O]
	if e.Type == Bookmark {
		if err := json.Unmarshal(e.Object, &i.meta); err != nil {
			return fmt.Errorf("reading a watch bookmark: %w", err)
		}
	} else if err := json.Unmarshal(e.Object, &i); err != nil {
		return fmt.Errorf("reading a changed object: %w", err)
	}
	if i.Metadata.ResourceVersion == "" {
		return errors.New("reading watch events: an event has no resource version")
	}
	c.version = i.Metadata.ResourceVersion
	switch e.Type {
	case Added, Modified:
		c.objects[i.key()] = i.object
	case Deleted:
		delete(c.objects, i.key())
	default:
		return nil
	}
	c.tell()
	return nil
}

func (c *collection[O]) tell() {
	all := make([]O, 0, len(c.objects))
	for _, key := range slices.Sorted(maps.Keys(c.objects)) {
		all = append(all, c.objects[key])
	}
	c.Changed(all)
}

type meta struct {
	Metadata struct{ Namespace, Name, ResourceVersion string }
}

func (m meta) key() string { return m.Metadata.Namespace + "/" + m.Metadata.Name }

// item is an object with what every object has.
type item[O any] struct {
	meta
	object O
}

// UnmarshalJSON reads both.
func (i *item[O]) UnmarshalJSON(data []byte) error {
	if err := json.Unmarshal(data, &i.meta); err != nil {
		return err
	}
	return json.Unmarshal(data, &i.object)
}
