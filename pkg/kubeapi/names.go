package kubeapi

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
)

// Name says which one an object is among those of its kind.
type Name struct{ Namespace, Name string }

// Names is a part of the names in a collection.
type Names struct {
	Names []Name
	Next  string // where the next part begins; empty after the last
	Left  int    // how many are behind this part, where the API server says it
}

// namesOnly asks for objects without what they hold: Secrets stay where they are.
type namesOnly struct{ http.RoundTripper }

func (n namesOnly) RoundTrip(r *http.Request) (*http.Response, error) {
	r = r.Clone(r.Context())
	r.Header.Set("Accept", "application/json;as=PartialObjectMetadataList;g=meta.k8s.io;v=v1")
	return n.RoundTripper.RoundTrip(r)
}

// Names lists a part of a collection, from where the one before ended. A place to go on
// from lasts five minutes; the rest is then as it is now.
func (a *API) Names(ctx context.Context, p Path, from string) (Names, error) {
	client := &http.Client{Transport: namesOnly{a.http.Transport}, Timeout: a.http.Timeout}
	res, err := a.send(ctx, client, http.MethodGet, p.page(from, "", pageSize), nil)
	if err != nil {
		return Names{}, err
	}
	defer res.Body.Close()
	data, err := ReadAnswer(res.Body)
	if err != nil {
		return Names{}, fmt.Errorf("reading the API server response to GET %s: %w", res.Request.URL.Path, err)
	}
	var page struct {
		Metadata struct {
			Continue           string
			RemainingItemCount int
		}
		Items []struct{ Metadata Name }
	}
	err = json.Unmarshal(data, &page)
	next := page.Metadata.Continue
	switch {
	case res.StatusCode == http.StatusGone && next != "" && next != from:
		return a.Names(ctx, p, next)
	case res.StatusCode != http.StatusOK:
		return Names{}, &StatusError{Code: res.StatusCode, Message: Sentence(data)}
	case err != nil:
		return Names{}, fmt.Errorf("reading the API server response to GET %s: %w", res.Request.URL.Path, err)
	}
	out := Names{Next: next, Left: page.Metadata.RemainingItemCount}
	for _, i := range page.Items {
		out.Names = append(out.Names, i.Metadata)
	}
	return out, nil
}

// Lines reads a text, such as metrics, until each says that it has enough.
func (a *API) Lines(ctx context.Context, p Path, each func(line string) (more bool)) error {
	res, err := a.send(ctx, a.http, http.MethodGet, p, nil)
	if err != nil {
		return err
	}
	defer res.Body.Close()
	if res.StatusCode != http.StatusOK {
		data, err := ReadAnswer(res.Body)
		if err != nil {
			return err
		}
		return &StatusError{Code: res.StatusCode, Message: Sentence(data)}
	}
	s := bufio.NewScanner(res.Body)
	for s.Scan() {
		if !each(s.Text()) {
			return nil
		}
	}
	if err := s.Err(); err != nil {
		return fmt.Errorf("reading the API server response to GET %s: %w", res.Request.URL.Path, err)
	}
	return nil
}
