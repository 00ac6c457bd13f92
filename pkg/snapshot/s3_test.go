package snapshot

import (
	"bufio"
	"bytes"
	"context"
	"encoding/pem"
	"errors"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"os"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/johannesboyne/gofakes3"
	"github.com/johannesboyne/gofakes3/backend/s3mem"

	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/member"
)

// service is an S3 without a network. If before answers a request, S3 does not see it.
type service struct {
	Bucket
	one     member.Snapshot
	objects *s3mem.Backend
	s3      http.Handler
	before  func(http.ResponseWriter, *http.Request) (answered bool)
	methods []string
}

func newService(t *testing.T) *service {
	server := newServer(t)
	s := &service{one: server.save(), objects: s3mem.New()}
	must(0, s.objects.CreateBucket("backups"))
	s.s3 = gofakes3.New(s.objects).Server()
	s.Bucket = Bucket{S3: cluster.S3{Endpoint: "https://s3.example.net", Bucket: "backups", Region: "us-east-1", AccessKeyID: "id", SecretAccessKey: "sesame"},
		Folder: "lab", From: server.Store, HTTP: &http.Client{Transport: s}}
	return s
}

func (s *service) RoundTrip(r *http.Request) (*http.Response, error) {
	if err := r.Context().Err(); err != nil {
		return nil, err
	}
	var wire bytes.Buffer
	must(0, r.Write(&wire))
	r, w := must(http.ReadRequest(bufio.NewReader(&wire))), httptest.NewRecorder()
	if s.methods = append(s.methods, r.Method); s.before == nil || !s.before(w, r) {
		s.s3.ServeHTTP(w, r)
	}
	return w.Result(), nil
}

// upload checks the error, and that the snapshot counts as uploaded only without one.
func (s *service) upload(ctx context.Context, t *testing.T, wantErr string) {
	t.Helper()
	err := s.Upload(ctx, "cp1")
	if (err == nil) != (wantErr == "") || err != nil && (!strings.Contains(err.Error(), wantErr) || strings.Contains(err.Error(), "sesame")) {
		t.Errorf("got the error %v, want %q", err, wantErr)
	}
	if uploaded := s.From.List()[0].Uploaded; uploaded != (err == nil) {
		t.Errorf("uploaded is %t after the error %v", uploaded, err)
	}
}

func reply(w http.ResponseWriter, status int, body string, header ...string) bool {
	for pair := range slices.Chunk(header, 2) {
		w.Header().Set(pair[0], pair[1])
	}
	w.WriteHeader(status)
	io.WriteString(w, body)
	return true
}

func TestOnlyS3AnswersCount(t *testing.T) {
	const page, notS3 = "<!doctype html><html><title>Sign in</title></html>", "without a valid S3 response"
	s := newService(t)
	for _, row := range []struct {
		status     int
		body, want string
		header     []string
	}{
		{200, page, notS3, nil},
		{200, page, notS3, []string{"ETag", `"5f3-264"`}},
		{200, `{"ok":true}`, notS3, []string{"ETag", `"5f3-264"`}},
		{200, "", notS3, nil},
		{200, "", notS3, []string{"ETag", `W/"0-2jmj7l5"`}},
		{200, "<Error><Code>InternalError</Code></Error>", "returned 200 InternalError", []string{"ETag", `"a"`}},
		{201, "", "returned 201 (nothing was stored)", []string{"ETag", `"a"`}},
		{302, "", "does not follow redirects", []string{"Location", "/login"}},
		{403, "<Error><Code>sesame\n!</Code><Message>sesame</Message></Error>", "returned 403 (nothing was stored)", nil},
	} {
		for _, s.partSize = range []int64{0, size / 2} {
			s.methods, s.before = nil, func(w http.ResponseWriter, _ *http.Request) bool {
				return reply(w, row.status, row.body, row.header...)
			}
			if s.upload(t.Context(), t, row.want); len(s.methods) != 1 {
				t.Errorf("%+v: requests %v", row, s.methods)
			}
		}
	}
}

func TestWhereObjectsGo(t *testing.T) {
	for want, spec := range map[string]cluster.S3{
		"s3.example.net/backups/lab/":            {Endpoint: "https://s3.example.net"},
		"backups.example.net/backups/lab/":       {Endpoint: "https://backups.example.net/"},
		"example.net/storage/backups/a/b/lab/":   {Endpoint: "https://example.net/storage", Prefix: "a/b/"},
		"backups.s3.example.net:9000/x%3D1/lab/": {Endpoint: "https://s3.example.net:9000", Prefix: "x=1", Addressing: cluster.S3Virtual},
	} {
		s := newService(t)
		s.Endpoint, s.Prefix, s.Addressing = spec.Endpoint, spec.Prefix, spec.Addressing
		s.before = func(w http.ResponseWriter, r *http.Request) bool {
			if got := r.Host + r.RequestURI; got != want+s.one.Name() {
				t.Errorf("it goes to %s, want %s", got, want)
			}
			return reply(w, 200, "", "ETag", `"a"`)
		}
		s.upload(t.Context(), t, "")
	}
}

func TestRegionFromTheError(t *testing.T) {
	s := newService(t)
	s.before = func(w http.ResponseWriter, _ *http.Request) bool {
		return reply(w, 301, "<Error><Code>PermanentRedirect</Code></Error>", "X-Amz-Bucket-Region", "fr-par")
	}
	s.upload(t.Context(), t, "the bucket is in region fr-par")
	s.before = func(w http.ResponseWriter, r *http.Request) bool {
		return !strings.Contains(r.Header.Get("Authorization"), "/fr-par/") &&
			reply(w, 400, "<Error><Code>AuthorizationHeaderMalformed</Code><Region>fr-par</Region></Error>")
	}
	s.upload(t.Context(), t, "")
}

func TestMultipart(t *testing.T) {
	part2 := func(r *http.Request) bool { return r.URL.Query().Get("partNumber") == "2" }
	completes := func(r *http.Request) bool { return r.Method == "POST" && r.URL.Query().Has("uploadId") }
	for name, row := range map[string]struct {
		fails         func(*http.Request) bool
		times, status int // without a status, the agent stops
		body          string
		damaged       bool
		want, methods string
	}{
		"all goes well":       {methods: "POST PUT PUT PUT POST"},
		"a part fails once":   {fails: part2, times: 1, status: 503, methods: "POST PUT PUT PUT PUT POST"},
		"a part always fails": {fails: part2, times: 9, status: 503, want: "part 2: https://s3.example.net returned 503", methods: "POST PUT PUT PUT PUT DELETE"},
		"a part is refused":   {fails: part2, times: 9, status: 403, want: "returned 403", methods: "POST PUT PUT DELETE"},
		"the abort is refused too": {fails: func(r *http.Request) bool { return r.Method != "POST" }, times: 9, status: 403,
			want: "its parts remain", methods: "POST PUT DELETE"},
		"an error inside a 200": {fails: completes, times: 1, status: 200, body: "<?xml version=\"1.0\"?>\n  \n<Error><Code>InternalError</Code></Error>",
			want: "returned 200 InternalError", methods: "POST PUT PUT PUT POST DELETE"},
		"a 200 that ends early": {fails: completes, times: 1, status: 200, body: "  \n", want: "without a valid S3 response", methods: "POST PUT PUT PUT POST DELETE"},
		"the agent stops":       {fails: part2, times: 1, want: "context canceled", methods: "POST PUT PUT DELETE"},
		"the file is damaged":   {damaged: true, want: "the snapshot is corrupt", methods: "POST PUT PUT PUT DELETE"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newService(t)
				ctx, cancel := context.WithCancel(t.Context())
				defer cancel()
				file := must(os.ReadFile(s.From.path(s.one)))
				if row.damaged {
					file[7]++
					must(0, os.WriteFile(s.From.path(s.one), file, 0o600))
				}
				s.partSize, s.before = size/2, func(w http.ResponseWriter, r *http.Request) bool {
					if row.times == 0 || !row.fails(r) {
						return false
					}
					if row.times--; row.status == 0 {
						cancel()
						return false
					}
					return reply(w, row.status, row.body)
				}
				s.upload(ctx, t, row.want)
				if got := strings.Join(s.methods, " "); got != row.methods {
					t.Errorf("requests %s, want %s", got, row.methods)
				}
				stored, err := s.objects.GetObject("backups", "lab/"+s.one.Name(), nil)
				if (err == nil) != (row.want == "") || err == nil && !bytes.Equal(must(io.ReadAll(stored.Contents)), file) {
					t.Errorf("the bucket has something else: %v", err)
				}
			})
		})
	}
}

type secrets map[string]map[string][]byte

func (s secrets) Secret(_ context.Context, name string) (map[string][]byte, error) {
	if s[name] == nil {
		return nil, errors.New("not found")
	}
	return s[name], nil
}

func TestKeyFromSecret(t *testing.T) {
	s, all := newService(t), secrets{}
	s.AccessKeyID, s.SecretAccessKey, s.SecretName, s.Secrets = "", "", "muster-s3", all
	s.before = func(w http.ResponseWriter, r *http.Request) bool {
		return !strings.Contains(r.Header.Get("Authorization"), "Credential=rotated/") && reply(w, 403, "")
	}
	s.upload(t.Context(), t, "reading the Secret kube-system/muster-s3")
	all["muster-s3"] = map[string][]byte{"secretAccessKey": []byte("sesame")}
	s.upload(t.Context(), t, "must contain the keys accessKeyID and secretAccessKey")
	all["muster-s3"]["accessKeyID"] = []byte("former")
	s.upload(t.Context(), t, "returned 403")
	all["muster-s3"]["accessKeyID"] = []byte("rotated\n")
	s.upload(t.Context(), t, "")
}

func TestPrivateCA(t *testing.T) {
	s := newService(t)
	server := httptest.NewUnstartedServer(s.s3)
	server.Config.ErrorLog = log.New(io.Discard, "", 0)
	server.StartTLS()
	defer server.Close()
	s.Endpoint, s.HTTP = server.URL, NewS3Client("")
	s.upload(t.Context(), t, "for a private CA, set spec.upkeep.snapshots.s3.ca")
	s.HTTP = NewS3Client(string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw})))
	s.upload(t.Context(), t, "")
}
