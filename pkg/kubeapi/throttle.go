package kubeapi

import (
	"context"
	"encoding/json"
	"errors"
	"math/rand/v2"
	"net/http"
	"strconv"
	"time"
)

// maxRetries bounds the repetitions of a throttled request, however far away the deadline is.
const maxRetries = 10

// statusObject is the body of an error response.
type statusObject struct {
	Message string
	Details struct {
		Causes []struct{ Reason, Message string }
	}
}

func parseStatus(data []byte) (s statusObject) {
	_ = json.Unmarshal(data, &s) // a proxy's error page has no fields
	return s
}

// budgets returns why disruption budgets refuse an eviction. Only these causes name the budget.
func (s statusObject) budgets() (messages []string) {
	for _, c := range s.Details.Causes {
		if c.Reason == "DisruptionBudget" {
			messages = append(messages, c.Message)
		}
	}
	return messages
}

func statusError(res *http.Response, body []byte) *StatusError {
	e := &StatusError{Code: res.StatusCode, Message: Sentence(body)}
	// The API server sends seconds, never a date. It also sends the header for a budget that
	// its controller has not processed yet.
	seconds, err := strconv.ParseUint(res.Header.Get("Retry-After"), 10, 16)
	if err == nil && e.Code == http.StatusTooManyRequests && len(parseStatus(body).budgets()) == 0 {
		e.retryAfter = time.Duration(max(seconds, 1)) * time.Second
	}
	return e
}

// retryThrottled repeats a request while the API server throttles it, and returns the last answer
// when there is no time for another. A throttled request was not processed, so writes are safe too.
func retryThrottled(ctx context.Context, request func() error) error {
	deadline, ok := ctx.Deadline()
	if !ok {
		deadline = time.Now().Add(CallTimeout)
	}
	for retries := 0; ; retries++ {
		err := request()
		var status *StatusError
		if !errors.As(err, &status) || status.retryAfter == 0 || retries == maxRetries {
			return err
		}
		wait := status.retryAfter + rand.N(status.retryAfter/4) // servers throttled together return apart
		if wait >= time.Until(deadline) {
			return err
		}
		select {
		case <-ctx.Done():
			return errors.Join(err, ctx.Err())
		case <-time.After(wait):
		}
	}
}
