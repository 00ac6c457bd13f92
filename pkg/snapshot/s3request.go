package snapshot

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"regexp"
	"strings"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	signer "github.com/aws/aws-sdk-go-v2/aws/signer/v4"

	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/input"
)

const s3Key = "spec.upkeep.snapshots.s3"

// NewS3Client returns a client for Bucket.HTTP that also trusts the PEM certificates in ca.
func NewS3Client(ca string) *http.Client {
	config := &tls.Config{MinVersion: tls.VersionTLS12}
	if ca != "" {
		roots, err := x509.SystemCertPool()
		if err != nil {
			roots = x509.NewCertPool()
		}
		roots.AppendCertsFromPEM([]byte(ca)) // checked with the cluster file
		config.RootCAs = roots
	}
	return &http.Client{Transport: &http.Transport{
		Proxy:                 http.ProxyFromEnvironment,
		DialContext:           (&net.Dialer{Timeout: 30 * time.Second}).DialContext,
		TLSClientConfig:       config,
		TLSHandshakeTimeout:   30 * time.Second,
		ExpectContinueTimeout: 5 * time.Second,
		ResponseHeaderTimeout: time.Minute,
		IdleConnTimeout:       time.Minute,
	}}
}

// object sends signed requests for one key of a bucket.
type object struct {
	endpoint string
	at       url.URL
	region   string
	key      aws.Credentials
	client   http.Client
}

func (b Bucket) object(ctx context.Context, name string) (*object, error) {
	at, err := url.Parse(b.Endpoint)
	if err != nil {
		return nil, err
	}
	if at.Path = cmp.Or(at.Path, "/"); b.Addressing == cluster.S3Virtual {
		at.Host = b.Bucket + "." + at.Host
	} else {
		at = at.JoinPath(b.Bucket)
	}
	at = at.JoinPath(b.Prefix, b.Folder, name)
	at.RawPath = strings.ReplaceAll(at.EscapedPath(), "=", "%3D") // as S3 encodes it to check the signature
	o := &object{endpoint: b.Endpoint, at: *at, region: b.Region, client: *b.HTTP}
	// A redirect would turn a PUT into a GET, whose success means nothing.
	o.client.CheckRedirect = func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }
	o.key, err = b.credentials(ctx)
	return o, err
}

func (b Bucket) credentials(ctx context.Context) (aws.Credentials, error) {
	if b.SecretName == "" {
		return aws.Credentials{AccessKeyID: b.AccessKeyID, SecretAccessKey: b.SecretAccessKey.Reveal()}, nil
	}
	data, err := b.Secrets.Secret(ctx, b.SecretName)
	if err != nil {
		return aws.Credentials{}, fmt.Errorf("reading the Secret kube-system/%s (%s.secretName): %w", b.SecretName, s3Key, err)
	}
	// A Secret made from files has their final newlines.
	value := func(name string) string { return string(bytes.TrimSpace(input.TrimLines(cluster.Text(data[name])))) }
	key := aws.Credentials{AccessKeyID: value("accessKeyID"), SecretAccessKey: value("secretAccessKey")}
	if !key.HasKeys() {
		return aws.Credentials{}, fmt.Errorf("the Secret kube-system/%s must contain the keys accessKeyID and secretAccessKey", b.SecretName)
	}
	return key, nil
}

// answer has what is used of any answer of S3.
type answer struct {
	XMLName            xml.Name
	Code, Region, ETag string
	UploadID           string `xml:"UploadId"`

	etag  string // of the header
	empty bool   // it has no body
}

// call sends a request, and repeats it once if the service names another region.
func (o *object) call(ctx context.Context, method string, query url.Values, p payload) (answer, error) {
	a, err := o.send(ctx, method, query, p)
	if refused := (*s3Error)(nil); errors.As(err, &refused) && refused.Region != "" {
		o.region = refused.Region
		if a, err = o.send(ctx, method, query, p); err != nil {
			err = fmt.Errorf("the bucket is in region %s: %w", o.region, err)
		}
	}
	return a, err
}

func (o *object) send(ctx context.Context, method string, query url.Values, p payload) (a answer, err error) {
	const slowest = 100 << 10 // bytes a second
	// S3 may take minutes to assemble the parts.
	ctx, cancel := context.WithTimeout(ctx, 10*time.Minute+time.Duration(p.content.Size()/slowest)*time.Second)
	defer cancel()
	request, err := o.request(ctx, method, query, p)
	if err != nil {
		return a, err
	}
	response, err := o.client.Do(request)
	if err != nil {
		return a, o.unreachable(err)
	}
	defer response.Body.Close()
	body, err := io.ReadAll(io.LimitReader(response.Body, 64<<10))
	if err != nil && response.StatusCode < 300 {
		return a, o.unreachable(err)
	}
	if xml.Unmarshal(body, &a) != nil {
		a = answer{}
	}
	a.empty = len(bytes.TrimSpace(body)) == 0
	if etag := response.Header.Get("ETag"); !strings.HasPrefix(etag, "W/") { // weak ones come from web servers
		a.etag = etag
	}
	// An error that occurs after S3 has sent its headers comes with the status 200.
	if a.XMLName.Local != "Error" && (response.StatusCode == http.StatusOK || method == http.MethodDelete && response.StatusCode == http.StatusNoContent) {
		return a, nil
	}
	refused := &s3Error{Endpoint: o.endpoint, Status: response.StatusCode, Code: word.FindString(a.Code)}
	if region := word.FindString(cmp.Or(response.Header.Get("X-Amz-Bucket-Region"), a.Region)); region != o.region {
		refused.Region = region
	}
	return a, refused
}

// word is what is taken from an error. Its message is not shown: it may repeat the request and the key's ID.
var word = regexp.MustCompile(`^[\w.-]{1,64}$`)

func (o *object) request(ctx context.Context, method string, query url.Values, p payload) (*http.Request, error) {
	at := o.at
	at.RawQuery = query.Encode()
	request, err := http.NewRequestWithContext(ctx, method, at.String(), nil)
	if err != nil {
		return nil, err
	}
	if size := p.content.Size(); size > 0 {
		request.Body, request.ContentLength = io.NopCloser(io.NewSectionReader(p.content, 0, size)), size
		request.Header.Set("Content-MD5", base64.StdEncoding.EncodeToString(p.md5))
	}
	request.Header.Set("X-Amz-Content-Sha256", p.sha256)
	err = signer.NewSigner().SignHTTP(ctx, o.key, request, p.sha256, "s3", o.region, time.Now(), func(s *signer.SignerOptions) { s.DisableURIPathEscaping = true })
	if request.ContentLength > 1<<20 {
		// A service that refuses in the middle of a body resets the connection, and its reason is lost.
		request.Header.Set("Expect", "100-continue")
	}
	return request, err
}

func (o *object) notS3() error {
	return fmt.Errorf("%s returned 200 without a valid S3 response, so the snapshot is not considered stored; set %s.endpoint to the S3 API, not to a web console", o.endpoint, s3Key)
}

func (o *object) unreachable(err error) error {
	if long := (*url.Error)(nil); errors.As(err, &long) { // it has the upload's ID, which differs each time
		err = long.Err
	}
	if errors.As(err, new(*tls.CertificateVerificationError)) {
		return fmt.Errorf("%s: %w; for a private CA, set %s.ca", o.at.Host, err, s3Key)
	}
	return fmt.Errorf("%s: %w", o.at.Host, err)
}

// s3Error is a refusal by the service.
type s3Error struct {
	Endpoint string
	Status   int
	Code     string
	Region   string // of the bucket, if the request was signed for another one
}

func (e *s3Error) temporary() bool {
	return e.Status >= 500 || e.Status == http.StatusOK || e.Status == http.StatusTooManyRequests || e.Code == "RequestTimeout"
}

var s3Remedies = map[string]string{
	"AccessDenied":              "grant s3:PutObject on the bucket to the access key",
	"InvalidAccessKeyId":        "check accessKeyID",
	"SignatureDoesNotMatch":     "check secretAccessKey",
	"NoSuchBucket":              "create the bucket, or check " + s3Key,
	"RequestTimeTooSkewed":      "synchronise this server's clock",
	"XAmzContentSHA256Mismatch": "the file is corrupt: remove it and run bootstrap snapshot",
}

func (e *s3Error) Error() string {
	remedy := cmp.Or(s3Remedies[e.Code], "check "+s3Key)
	if e.Status/100 == 3 {
		remedy = "muster does not follow redirects: set " + s3Key + ".endpoint and region to match the bucket"
	}
	return fmt.Sprintf("%s returned %d %s; %s", e.Endpoint, e.Status, cmp.Or(e.Code, "(nothing was stored)"), remedy)
}
