package hostsetup

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/mustermetal/muster/pkg/durable"
)

// Client sends requests to one unit. It is not safe for concurrent use.
type Client struct {
	Dir   string                          // shared with the unit
	Start func(ctx context.Context) error // runs the unit and waits for it to exit
	// Pause is the minimum time before the same request is sent again. Host preparation retries
	// every few seconds, which is too often for a package mirror.
	Pause time.Duration

	last    string
	lastErr error
	lastAt  time.Time
}

// Do sends a request and returns its result.
func (c *Client) Do(ctx context.Context, r Request) error {
	data, err := json.Marshal(r)
	if err != nil {
		return err
	}
	if string(data) != c.last || time.Since(c.lastAt) >= c.Pause {
		c.lastErr = c.send(ctx, data)
		c.last, c.lastAt = string(data), time.Now()
	}
	return c.lastErr
}

func (c *Client) send(ctx context.Context, data []byte) error {
	request, replied := filepath.Join(c.Dir, requestFile), filepath.Join(c.Dir, replyFile)
	if err := os.MkdirAll(c.Dir, 0o700); err != nil {
		return err
	}
	if err := durable.WriteFile(request, data, 0o600); err != nil {
		return err
	}
	// If the agent has restarted, the first attempt may only wait for a run with an earlier request.
	var err error
	for range 2 {
		if err := os.RemoveAll(replied); err != nil {
			return err
		}
		err = c.Start(ctx)
		if _, statErr := os.Stat(request); !errors.Is(statErr, fs.ErrNotExist) {
			continue
		}
		var r reply
		if readErr := readJSON(replied, &r); readErr != nil {
			return errors.Join(err, readErr)
		}
		if r.Error != "" {
			return errors.New(r.Error)
		}
		return nil
	}
	if err == nil {
		err = fmt.Errorf("the unit exited without reading %s", request)
	}
	return errors.Join(err, os.Remove(request))
}
