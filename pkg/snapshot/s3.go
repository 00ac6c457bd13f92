package snapshot

import (
	"bytes"
	"cmp"
	"context"
	"crypto/md5"
	"crypto/sha256"
	"encoding/hex"
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"slices"
	"strconv"
	"time"

	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/member"
)

// Bucket gets the snapshots of a store. Of AWS's library it takes the signature only: the
// agent's size has a budget.
type Bucket struct {
	cluster.S3
	Folder  string
	From    *Store
	HTTP    *http.Client
	Secrets SecretReader // needed with SecretName

	partSize int64 // in tests
}

// SecretReader reads the data of a Secret in kube-system.
type SecretReader interface {
	Secret(ctx context.Context, name string) (map[string][]byte, error)
}

const (
	defaultPartSize = 64 << 20 // larger snapshots are uploaded in parts
	maxParts        = 10000    // S3's limit
	partAttempts    = 3
)

// Upload sends what a server saved and has not sent yet, the newest first.
func (b Bucket) Upload(ctx context.Context, by string) error {
	if b.Endpoint == "" {
		return nil
	}
	for sent := map[string]bool{}; ; {
		list := b.From.List() // each time: a newer one goes before a backlog
		i := slices.IndexFunc(list, func(s member.Snapshot) bool { return !s.Uploaded && !sent[s.SHA256] && s.By == by && s.Recipients > 0 })
		if i < 0 {
			return nil
		}
		one := list[i]
		if err := b.put(ctx, one); err != nil {
			return fmt.Errorf("uploading %s to bucket %s: %w", one.Name(), b.Bucket, err)
		}
		one.Uploaded, sent[one.SHA256] = true, true
		if err := b.From.describe(one); err != nil {
			return err
		}
	}
}

func (b Bucket) put(ctx context.Context, one member.Snapshot) error {
	f, err := os.Open(b.From.path(one))
	if err != nil {
		return err
	}
	defer f.Close()
	o, err := b.object(ctx, one.Name())
	if err != nil {
		return err
	}
	if partSize := max(cmp.Or(b.partSize, defaultPartSize), one.Size/maxParts+1); one.Size > partSize {
		return o.putParts(ctx, f, one, partSize)
	}
	whole, err := newPayload(io.NewSectionReader(f, 0, one.Size), io.Discard)
	if err != nil {
		return err
	}
	whole.sha256 = one.SHA256 // so S3 refuses a file that was damaged on the disk
	_, err = o.put(ctx, nil, whole)
	return err
}

// payload is the body of a request. It is read twice, for its checksums and to be sent, and never held in memory.
type payload struct {
	content *io.SectionReader
	md5     []byte // buckets with object lock demand it
	sha256  string
}

// newPayload also copies the content to tee.
func newPayload(content *io.SectionReader, tee io.Writer) (payload, error) {
	m, s := md5.New(), sha256.New()
	_, err := io.Copy(io.MultiWriter(m, s, tee), content)
	return payload{content, m.Sum(nil), hex.EncodeToString(s.Sum(nil))}, err
}

func payloadOf(data []byte) payload {
	p, _ := newPayload(io.NewSectionReader(bytes.NewReader(data), 0, int64(len(data))), io.Discard) // memory does not fail
	return p
}

// put sends an object or a part, and returns its ETag.
func (o *object) put(ctx context.Context, query url.Values, p payload) (string, error) {
	answer, err := o.call(ctx, http.MethodPut, query, p)
	if err == nil && (answer.etag == "" || !answer.empty) {
		err = o.notS3()
	}
	return answer.etag, err
}

// putParts is a multipart upload. It aborts one that fails, whose parts would be billed.
func (o *object) putParts(ctx context.Context, f io.ReaderAt, one member.Snapshot, partSize int64) error {
	created, err := o.call(ctx, http.MethodPost, url.Values{"uploads": {""}}, payloadOf(nil))
	if err != nil {
		return err
	}
	if created.XMLName.Local != "InitiateMultipartUploadResult" || created.UploadID == "" {
		return o.notS3()
	}
	upload := url.Values{"uploadId": {created.UploadID}}
	if err = o.sendParts(ctx, upload, f, one, partSize); err == nil {
		return nil
	}
	// Also when the agent stops, for which systemd waits 20 s.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 10*time.Second)
	defer cancel()
	var refused *s3Error
	if _, abort := o.call(ctx, http.MethodDelete, upload, payloadOf(nil)); abort != nil && (!errors.As(abort, &refused) || refused.Code != "NoSuchUpload") {
		return fmt.Errorf("%w; aborting the upload also failed, so its parts remain until a lifecycle rule removes them", err)
	}
	return err
}

func (o *object) sendParts(ctx context.Context, upload url.Values, f io.ReaderAt, one member.Snapshot, partSize int64) error {
	type part struct {
		PartNumber int
		ETag       string
	}
	var list struct {
		XMLName xml.Name `xml:"http://s3.amazonaws.com/doc/2006-03-01/ CompleteMultipartUpload"`
		Part    []part
	}
	whole := sha256.New()
	for at := int64(0); at < one.Size; at += partSize {
		number := len(list.Part) + 1
		p, err := newPayload(io.NewSectionReader(f, at, min(partSize, one.Size-at)), whole)
		if err != nil {
			return err
		}
		etag, err := o.putPart(ctx, url.Values{"uploadId": upload["uploadId"], "partNumber": {strconv.Itoa(number)}}, p)
		if err != nil {
			return fmt.Errorf("part %d: %w", number, err)
		}
		list.Part = append(list.Part, part{number, etag})
	}
	if sum := hex.EncodeToString(whole.Sum(nil)); sum != one.SHA256 {
		return fmt.Errorf("%w: sha256 is %s, expected %q; remove the file and run bootstrap snapshot", ErrDamaged, sum, one.SHA256)
	}
	body, err := xml.Marshal(list)
	if err != nil {
		return err
	}
	completed, err := o.call(ctx, http.MethodPost, upload, payloadOf(body))
	if err == nil && (completed.XMLName.Local != "CompleteMultipartUploadResult" || completed.ETag == "") {
		err = o.notS3()
	}
	return err
}

// putPart retries, so that one lost connection does not cost the gigabytes before it.
func (o *object) putPart(ctx context.Context, query url.Values, p payload) (string, error) {
	for attempt := 1; ; attempt++ {
		etag, err := o.put(ctx, query, p)
		var refused *s3Error
		if err == nil || attempt == partAttempts || errors.As(err, &refused) && !refused.temporary() {
			return etag, err
		}
		select {
		case <-ctx.Done():
			return "", err
		case <-time.After(time.Duration(attempt) * 5 * time.Second):
		}
	}
}
