package snapshot

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/sha256"
	"crypto/x509"
	"encoding/hex"
	"encoding/pem"
	"io"
	"net"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/member"
)

// startMinIO runs a MinIO with TLS and a region on loopback, and returns its bucket.
func startMinIO(t *testing.T, program string) Bucket {
	dir := t.TempDir()
	key := must(ecdsa.GenerateKey(elliptic.P256(), rand.Reader))
	template := &x509.Certificate{NotAfter: time.Now().Add(time.Hour), IsCA: true, BasicConstraintsValid: true,
		DNSNames: []string{"s3.test", "*.s3.test"}, IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)}}
	ca := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: must(x509.CreateCertificate(rand.Reader, template, template, key.Public(), key))})
	must(0, os.WriteFile(filepath.Join(dir, "public.crt"), ca, 0o600))
	must(0, os.WriteFile(filepath.Join(dir, "private.key"), pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: must(x509.MarshalPKCS8PrivateKey(key))}), 0o600))
	free := must(net.Listen("tcp", "127.0.0.1:0"))
	address := free.Addr().String()
	free.Close()

	_, port, _ := net.SplitHostPort(address)
	b := Bucket{Folder: "lab", HTTP: NewS3Client(string(ca)),
		S3: cluster.S3{Endpoint: "https://s3.test:" + port, Bucket: "backups", Region: "fr-par", AccessKeyID: "muster", SecretAccessKey: cluster.Secret(rand.Text())}}
	transport := b.HTTP.Transport.(*http.Transport)
	transport.Proxy, transport.DialContext = nil, func(context.Context, string, string) (net.Conn, error) { return net.Dial("tcp", address) }

	minio := exec.Command(program, "server", "--quiet", "--address", address, "--certs-dir", dir, t.TempDir())
	minio.Env = []string{"HOME=" + dir, "MINIO_ROOT_USER=muster", "MINIO_ROOT_PASSWORD=" + b.SecretAccessKey.Reveal(),
		"MINIO_SITE_REGION=fr-par", "MINIO_DOMAIN=s3.test", "MINIO_BROWSER=off", "MINIO_UPDATE=off"}
	minio.Stdout, minio.Stderr = t.Output(), t.Output()
	must(0, minio.Start())
	t.Cleanup(func() { minio.Process.Kill(); minio.Wait() })
	for deadline := time.Now().Add(time.Minute); ; time.Sleep(100 * time.Millisecond) {
		_, err := bucketOf(t, b).call(t.Context(), http.MethodPut, nil, payloadOf(nil))
		if err == nil {
			return b
		}
		if time.Now().After(deadline) {
			t.Fatalf("creating the bucket: %v", err)
		}
	}
}

func bucketOf(t *testing.T, b Bucket) *object {
	b.Folder = ""
	return must(b.object(t.Context(), ""))
}

func get(t *testing.T, o *object, query url.Values, to io.Writer) (status int) {
	response := must(o.client.Do(must(o.request(t.Context(), http.MethodGet, query, payloadOf(nil)))))
	defer response.Body.Close()
	must(io.Copy(to, response.Body))
	return response.StatusCode
}

// TestMinIO uploads to a real server, which checks signatures and checksums.
func TestMinIO(t *testing.T) {
	program := os.Getenv("MUSTER_MINIO")
	if program == "" {
		t.Skip("make check-s3 runs this test")
	}
	base := startMinIO(t, program)
	const small, inParts = 3 << 20, 11 << 20
	damage := func(b *Bucket) {
		f := must(os.OpenFile(b.From.path(b.From.List()[0]), os.O_WRONLY, 0))
		defer f.Close()
		must(f.WriteString("damaged"))
	}
	for name, row := range map[string]struct {
		size   int64
		change func(*Bucket)
		folder string
		want   string
	}{
		"one request":         {small, func(*Bucket) {}, "lab", ""},
		"parts of real size":  {2*defaultPartSize + 1, func(b *Bucket) { b.partSize = 0 }, "lab", ""},
		"virtual host":        {small, func(b *Bucket) { b.Addressing = cluster.S3Virtual }, "lab", ""},
		"virtual host, parts": {inParts, func(b *Bucket) { b.Addressing = cluster.S3Virtual }, "lab", ""},
		"prefix":              {inParts, func(b *Bucket) { b.Prefix = "env=prod/a_b.c/" }, "env=prod/a_b.c/lab", ""},
		"wrong region":        {small, func(b *Bucket) { b.Region = "eu-west-1" }, "lab", ""},
		"default region":      {inParts, func(b *Bucket) { b.Region = "us-east-1" }, "lab", ""},
		"key from a Secret": {small, func(b *Bucket) {
			b.Secrets = secrets{"s3": {"accessKeyID": []byte(b.AccessKeyID), "secretAccessKey": []byte(b.SecretAccessKey.Reveal() + "\n")}}
			b.SecretName, b.AccessKeyID, b.SecretAccessKey = "s3", "", ""
		}, "lab", ""},
		"wrong secret":        {small, func(b *Bucket) { b.SecretAccessKey = "wrong" }, "lab", "403 SignatureDoesNotMatch"},
		"wrong key":           {inParts, func(b *Bucket) { b.AccessKeyID = "nobody" }, "lab", "403 InvalidAccessKeyId"},
		"wrong bucket":        {small, func(b *Bucket) { b.Bucket = "other" }, "lab", "404 NoSuchBucket"},
		"damaged file":        {small, damage, "lab", "the file is corrupt"},
		"damaged file, parts": {inParts, damage, "lab", "the snapshot is corrupt"},
	} {
		t.Run(name, func(t *testing.T) {
			b := base
			b.From, b.partSize = newServer(t).Store, 5<<20
			one := must(b.From.add(member.Snapshot{Cluster: "ours", By: "cp1", Recipients: 1, Time: time.Now()}, func(w io.Writer) error {
				_, err := io.CopyN(w, rand.Reader, row.size)
				return err
			}))
			row.change(&b)
			var before, after runtime.MemStats
			runtime.ReadMemStats(&before)
			err := b.Upload(t.Context(), "cp1")
			runtime.ReadMemStats(&after)
			if (err == nil) != (row.want == "") || err != nil && !strings.Contains(err.Error(), row.want) {
				t.Fatalf("got the error %v, want %q", err, row.want)
			}
			if allocated := after.TotalAlloc - before.TotalAlloc; allocated > 4<<20 {
				t.Errorf("the upload allocated %d bytes", allocated)
			}
			reader, sum := base, sha256.New()
			reader.Folder = row.folder
			status := get(t, must(reader.object(t.Context(), one.Name())), nil, sum)
			if err == nil && hex.EncodeToString(sum.Sum(nil)) != one.SHA256 || err != nil && status != http.StatusNotFound {
				t.Errorf("reading it back: status %d, or other content", status)
			}
			var open strings.Builder
			status = get(t, bucketOf(t, base), url.Values{"uploads": {""}, "prefix": {row.folder + "/" + one.Name()}}, &open)
			if status != http.StatusOK || strings.Contains(open.String(), "<Upload>") {
				t.Errorf("unfinished uploads: %s", &open)
			}
		})
	}
}
