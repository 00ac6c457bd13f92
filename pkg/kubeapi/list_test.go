package kubeapi

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strconv"
	"strings"
	"testing"
)

// named is an object of which nothing but the name is read.
type named struct {
	Metadata struct{ Name string }
}

// manyNodes answers as the API server does: at most limit objects from where the last
// page ended. expire lets that many places to go on from end.
func manyNodes(t *testing.T, nodes, size, expire int) *API {
	t.Helper()
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		limit, _ := strconv.Atoi(r.FormValue("limit"))
		from, _ := strconv.Atoi(r.FormValue("continue"))
		if from > 0 && expire > 0 {
			expire--
			w.WriteHeader(http.StatusGone)
			return
		}
		to, next := nodes, ""
		if limit > 0 && from+limit < nodes {
			to = from + limit
			next = strconv.Itoa(to)
		}
		fmt.Fprintf(w, `{"metadata":{"continue":%q},"items":[`, next)
		for i := from; i < to; i++ {
			if i > from {
				fmt.Fprint(w, ",")
			}
			fmt.Fprintf(w, `{"metadata":{"name":"w%04d","annotations":{"x":%q}}}`, i, strings.Repeat("x", size))
		}
		fmt.Fprint(w, "]}")
	}))
	t.Cleanup(server.Close)
	base, err := url.Parse(server.URL)
	if err != nil {
		t.Fatal(err)
	}
	return &API{base: base, http: server.Client()}
}

// More than one answer may hold comes whole: 2,500 large nodes did not.
func TestNodesComeWhole(t *testing.T) {
	for _, expire := range []int{0, 2} {
		nodes, err := List[named](t.Context(), manyNodes(t, 2501, 14<<10, expire), At("/api/v1/nodes"))
		if err != nil || len(nodes) != 2501 || nodes[2500].Metadata.Name != "w2500" || nodes[0].Metadata.Name != "w0000" {
			t.Errorf("%d nodes, %v", len(nodes), err)
		}
	}
}

// Whoever may make objects can make large ones: that hides none of the others.
func TestLargeObjectsComeWhole(t *testing.T) {
	nodes, err := List[named](t.Context(), manyNodes(t, 200, 200<<10, 0), At("/api/v1/nodes"))
	if err != nil || len(nodes) != 200 || nodes[199].Metadata.Name != "w0199" {
		t.Errorf("%d nodes, %v", len(nodes), err)
	}
}

func TestAnswerIsNeverCut(t *testing.T) {
	_, err := List[named](t.Context(), manyNodes(t, 1, 33<<20, 0), At("/api/v1/nodes"))
	if err == nil || !strings.Contains(err.Error(), "response exceeds 32 MiB") {
		t.Error(err)
	}
}
