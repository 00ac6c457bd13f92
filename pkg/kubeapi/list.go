package kubeapi

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
)

// answerLimit bounds an answer, and with pageSize an object may have 128 KiB of it: a
// node has some 13. Where objects are larger, the pages get smaller.
const (
	answerLimit = 32 << 20
	pageSize    = 250
)

var errLongAnswer = fmt.Errorf("response exceeds %d MiB", answerLimit>>20)

// ReadAnswer reads all of an answer; one that is longer than the limit is an error, and
// never half of it.
func ReadAnswer(body io.Reader) ([]byte, error) {
	data, err := io.ReadAll(io.LimitReader(body, answerLimit+1))
	if err == nil && len(data) > answerLimit {
		err = errLongAnswer
	}
	return data, err
}

// List reads a collection.
func List[O any](ctx context.Context, a *API, p Path) ([]O, error) {
	all, _, err := list[O](ctx, a, p, "")
	return all, err
}

// list reads a collection page by page, in a state that is not older than a version, and
// says which version that is. A place to go on from ends after five minutes, and then
// all is read anew.
func list[O any](ctx context.Context, a *API, p Path, notBefore string) (all []O, version string, err error) {
	next, size := "", pageSize
	for {
		var page struct {
			Metadata struct{ Continue, ResourceVersion string }
			Items    []O
		}
		err := a.Call(ctx, http.MethodGet, p.page(next, notBefore, size), nil, &page)
		if errors.Is(err, errLongAnswer) && size > 1 {
			size = max(1, size/8)
			continue
		}
		if next != "" && HasCode(err, http.StatusGone) {
			all, next = nil, ""
			continue
		}
		if err != nil {
			return nil, "", err
		}
		all, next = append(all, page.Items...), page.Metadata.Continue
		if next == "" {
			return all, page.Metadata.ResourceVersion, nil
		}
	}
}
