package serve

import (
	"bytes"
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"crypto/subtle"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/mustermetal/muster/cmd/userdata/internal/seed"
	"github.com/mustermetal/muster/pkg/cluster"
)

// Token returns the unguessable part of the seeds' path. It is stable across restarts, and does
// not reveal the secret. It also depends on the invitation, if any: otherwise anyone with older
// user-data could compute the path and download a new invitation.
func Token(c cluster.Cluster) string {
	mac := hmac.New(sha256.New, []byte(c.Secret.Reveal()))
	fmt.Fprintf(mac, "muster seed path 1\x00%s\x00%s", c.Spec.ID, c.Spec.Join.Invitation.Reveal())
	return fmt.Sprintf("%x", mac.Sum(nil)[:16])
}

// Request is an entry of the access log. It never contains the token.
type Request struct {
	Client netip.Addr `json:"client"`
	Server string     `json:"server,omitempty"` // the client's hostname, if its address is known
	Method string     `json:"method"`
	Path   string     `json:"path"`
	File   string     `json:"file,omitempty"` // the artifact's name, or "seed"
	Status int        `json:"status"`
	Bytes  int64      `json:"bytes"`
	Error  string     `json:"error,omitempty"`
}

// Server serves pinned files and seeds.
type Server struct {
	Files []File
	Store *Store
	Seeds []seed.Seed
	Token string
	Log   func(Request) // called concurrently
}

const seedPrefix = "/seed/"

// SeedPath returns the URL path of a seed's directory. cloud-init 22.4 needs the trailing slash.
func (s *Server) SeedPath(one seed.Seed) string {
	return path.Join(seedPrefix, s.Token, one.Server) + "/"
}

// Serve answers requests until ctx is done.
func (s *Server) Serve(ctx context.Context, l net.Listener) error {
	server := &http.Server{
		Handler:           http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { s.handle(ctx, w, r) }),
		ReadHeaderTimeout: 10 * time.Second, IdleTimeout: time.Minute, MaxHeaderBytes: 16 << 10,
	}
	failed := make(chan error, 1)
	go func() { failed <- server.Serve(l) }()
	select {
	case err := <-failed:
		return err
	case <-ctx.Done():
	}
	// Short responses can finish. Clients resume longer ones from their next mirror.
	grace, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Second)
	defer cancel()
	if server.Shutdown(grace) != nil {
		return server.Close()
	}
	return nil
}

// Prepare verifies or downloads every file before a server asks for it, and returns an error for
// each unavailable one. Such a file is tried again on request.
func (s *Server) Prepare(ctx context.Context) (failures []error) {
	for _, f := range s.Files {
		file, err := s.Store.Open(ctx, f)
		if err != nil {
			failures = append(failures, err)
			continue
		}
		file.Close()
	}
	return failures
}

// tokenLike also matches a token that was mistyped or is in the wrong place.
var tokenLike = regexp.MustCompile(`[0-9A-Fa-f]{8,}`)

func (s *Server) handle(ctx context.Context, to http.ResponseWriter, r *http.Request) {
	w := &recorder{ResponseWriter: to, entry: Request{Method: fmt.Sprintf("%.16s", r.Method), Status: http.StatusOK}}
	if client, err := netip.ParseAddrPort(r.RemoteAddr); err == nil {
		w.entry.Client = client.Addr().Unmap()
	}
	if i := slices.IndexFunc(s.Seeds, func(one seed.Seed) bool { return slices.Contains(one.Addresses, w.entry.Client) }); i >= 0 {
		w.entry.Server = s.Seeds[i].Server
	}
	w.entry.Path = fmt.Sprintf("%.200s", tokenLike.ReplaceAllString(r.URL.Path, cluster.Hidden))
	w.Header().Set("Content-Type", "application/octet-stream")
	f, isFile := s.file(r.URL.Path)
	switch rest, isSeed := strings.CutPrefix(r.URL.Path, seedPrefix); {
	case r.Method != http.MethodGet && r.Method != http.MethodHead:
		w.Header().Set("Allow", "GET, HEAD")
		http.Error(w, "method not allowed", http.StatusMethodNotAllowed)
	case strings.Contains(r.Header.Get("Via"), via):
		http.Error(w, "request loop detected: the mirror URL points to this userdata serve process", http.StatusLoopDetected)
	case isFile:
		w.entry.Path, w.entry.File = r.URL.Path, f.Name
		if err := s.sendFile(ctx, w, r, f); err != nil {
			w.entry.Error = err.Error()
			http.Error(w, "the file is unavailable; see the output of userdata serve", http.StatusBadGateway)
		}
	case isSeed:
		s.sendSeed(w, r, rest)
	default:
		http.NotFound(w, r)
	}
	s.Log(w.entry)
}

// file finds the file at a path. The mirror layout wins if two files claim the same path.
func (s *Server) file(path string) (File, bool) {
	i := slices.IndexFunc(s.Files, func(f File) bool { return f.Paths[0] == path })
	if i < 0 {
		i = slices.IndexFunc(s.Files, func(f File) bool { return slices.Contains(f.Paths, path) })
	}
	if i < 0 {
		return File{}, false
	}
	return s.Files[i], true
}

// sendFile only returns an error if it has sent nothing.
func (s *Server) sendFile(ctx context.Context, w http.ResponseWriter, r *http.Request, f File) error {
	if f.Name == cluster.AgentArtifact {
		w.Header().Set("Vary", "Accept-Encoding")
		if r.Header.Get("Range") == "" && acceptsGzip(r.Header) {
			data, err := s.Store.Gzip(ctx, f)
			if err != nil {
				return err
			}
			w.Header().Set("Content-Encoding", "gzip")
			w.Header().Set("Content-Length", strconv.Itoa(len(data)))
			http.ServeContent(w, r, "", time.Time{}, bytes.NewReader(data))
			return nil
		}
	}
	file, err := s.Store.Open(ctx, f)
	if err != nil {
		return err
	}
	defer file.Close()
	w.Header().Set("ETag", strconv.Quote(f.SHA256))
	http.ServeContent(w, r, "", time.Time{}, file)
	return nil
}

func acceptsGzip(h http.Header) bool {
	for coding := range strings.SplitSeq(strings.ToLower(strings.Join(h.Values("Accept-Encoding"), ",")), ",") {
		name, weight, weighted := strings.Cut(strings.ReplaceAll(coding, " ", ""), ";q=")
		if name == "gzip" {
			q, err := strconv.ParseFloat(weight, 64)
			return !weighted || err == nil && q > 0
		}
	}
	return false
}

// sendSeed answers a request for TOKEN/DOCUMENT or TOKEN/HOSTNAME/DOCUMENT.
func (s *Server) sendSeed(w *recorder, r *http.Request, rest string) {
	token, rest, _ := strings.Cut(rest, "/")
	w.entry.Path = fmt.Sprintf("%s%s/%.200s", seedPrefix, cluster.Hidden, tokenLike.ReplaceAllString(rest, cluster.Hidden))
	dir, name := path.Split(rest)
	i := slices.IndexFunc(s.Seeds, func(one seed.Seed) bool { return strings.EqualFold(one.Server, strings.TrimSuffix(dir, "/")) })
	if subtle.ConstantTimeCompare([]byte(token), []byte(s.Token)) != 1 || i < 0 {
		http.NotFound(w, r)
		return
	}
	one := s.Seeds[i]
	if one.Server == "" {
		// On the nocloud platform, the instance ID identifies the server.
		one.InstanceID += "-" + strings.NewReplacer(".", "-", ":", "-").Replace(w.entry.Client.WithZone("").String())
	}
	if slices.Contains(one.Addresses, w.entry.Client) {
		one.Network = nil // the server's network works, and may have DNS settings from DHCP
	}
	data, ok := one.Files()[name]
	// An absent network-config is sent as an empty one, because cloud-init retries a 404.
	if !ok && name != "network-config" {
		http.NotFound(w, r)
		return
	}
	w.entry.File = "seed"
	w.Header().Set("Cache-Control", "no-store")
	http.ServeContent(w, r, "", time.Time{}, bytes.NewReader(data))
}

// recorder fills in a log entry from a response.
type recorder struct {
	http.ResponseWriter
	entry Request
}

func (r *recorder) WriteHeader(status int) {
	r.entry.Status = status
	r.ResponseWriter.WriteHeader(status)
}

func (r *recorder) Write(b []byte) (int, error) {
	n, err := r.ResponseWriter.Write(b)
	r.entry.Bytes += int64(n)
	if err != nil {
		r.entry.Error = "the transfer was interrupted"
	}
	return n, err
}
