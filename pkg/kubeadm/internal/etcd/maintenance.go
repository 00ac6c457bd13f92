package etcd

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"
)

// Snapshot streams a snapshot of the member's database. It fails if no data arrives for as long as stall.
func (c Client) Snapshot(ctx context.Context, to io.Writer, stall time.Duration) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	watchdog := time.AfterFunc(stall, func() { cancel(fmt.Errorf("no data received for %s", stall)) })
	defer watchdog.Stop()
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, c.base+"/v3/maintenance/snapshot", strings.NewReader("{}"))
	if err != nil {
		return err
	}
	response, err := c.withTimeout(0).client.Do(request)
	if err != nil {
		return fmt.Errorf("etcd request failed: %w", err)
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return fmt.Errorf("etcd returned %s for the snapshot request", response.Status)
	}
	for decoder := json.NewDecoder(response.Body); ; {
		var chunk struct {
			Result struct{ Blob []byte }
			Error  struct{ Message string }
		}
		switch err := decoder.Decode(&chunk); {
		case ctx.Err() != nil:
			return fmt.Errorf("reading the etcd snapshot: %w", context.Cause(ctx))
		case errors.Is(err, io.EOF):
			return nil
		case err != nil:
			return fmt.Errorf("reading the etcd snapshot: %w", err)
		case chunk.Error.Message != "":
			return fmt.Errorf("etcd aborted the snapshot: %s", chunk.Error.Message)
		}
		watchdog.Stop() // a slow local disk must not count as a stalled stream
		if _, err := to.Write(chunk.Result.Blob); err != nil {
			return err
		}
		watchdog.Reset(stall)
	}
}

// Defragment defragments the member's database. The member serves no requests meanwhile.
func (c Client) Defragment(ctx context.Context, timeout time.Duration) error {
	return c.withTimeout(timeout).Call(ctx, "/v3/maintenance/defragment", struct{}{}, nil)
}

// ClearNoSpaceAlarms disarms NOSPACE. Alarms are part of the database, so they outlive the members
// that raised them. etcd raises a new one if it is still full.
func (c Client) ClearNoSpaceAlarms(ctx context.Context) error {
	const path = "/v3/maintenance/alarm"
	var active struct{ Alarms []map[string]string }
	if err := c.Call(ctx, path, map[string]string{"action": "GET"}, &active); err != nil {
		return err
	}
	for _, alarm := range active.Alarms {
		if alarm["alarm"] != "NOSPACE" {
			continue
		}
		alarm["action"] = "DEACTIVATE"
		if err := c.Call(ctx, path, alarm, nil); err != nil {
			return err
		}
	}
	return nil
}
