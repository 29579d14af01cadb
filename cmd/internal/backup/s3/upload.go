package s3

import (
	"context"
	"crypto/rand"
	"encoding/xml"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"net/url"
	"strconv"
	"time"

	"golang.org/x/sync/errgroup"
)

const (
	// minPart is the minimum size of a part, which is enough for objects of 84 GB.
	minPart = 8 << 20
	// maxParts is the maximum number of parts that servers allow.
	maxParts = 10_000
	// uploads is how many parts are sent concurrently, while another one is being filled.
	uploads = 2
)

// Upload is an object that is being written. It exists only once Commit has returned.
type Upload struct {
	b     *Bucket
	name  string
	id    string
	token string // value of uploadHeader

	ctx      context.Context // ends with the first failure, or Abort
	stop     context.CancelFunc
	work     *errgroup.Group
	partSize int // size of all parts but the last, because Cloudflare R2 requires equal sizes
	part     []byte
	parts    []*part
}

// part is a stored part, in the form in which the server expects it in the final list.
type part struct {
	PartNumber int
	ETag       string
}

// Create starts to write an object. The error matches fs.ErrExist if the name is taken.
func (b *Bucket) Create(ctx context.Context, name string) (*Upload, error) {
	u := &Upload{b: b, name: name, token: rand.Text(), partSize: b.cfg.PartSize}
	if err := b.checkWriter(ctx, name, u.token); !errors.Is(err, fs.ErrNotExist) {
		return nil, u.failure(err)
	}
	answer, _, err := b.do(ctx, &request{method: http.MethodPost, object: name, query: url.Values{"uploads": {""}}, header: map[string]string{uploadHeader: u.token}})
	var begun struct{ UploadId string }
	if err == nil {
		err = xml.Unmarshal(answer, &begun)
	}
	if err == nil && begun.UploadId == "" {
		err = errors.New("the S3 server did not return an id for the upload")
	}
	if err != nil {
		return nil, u.failure(err)
	}
	u.id = begun.UploadId
	ctx, u.stop = context.WithCancel(ctx)
	u.work, u.ctx = errgroup.WithContext(ctx)
	u.work.SetLimit(uploads)
	return u, nil
}

// Expect makes parts large enough for an object of the given size. Call it before Write.
func (u *Upload) Expect(size int64) {
	const unit = 1 << 20
	u.partSize = max(u.b.cfg.PartSize, int((size/maxParts+unit)/unit*unit))
}

// Write adds data. It waits if the uploads are slower.
func (u *Upload) Write(p []byte) (int, error) {
	for done := 0; done < len(p); {
		if u.part == nil {
			u.part = make([]byte, 0, u.partSize) // growing it would use more than twice the memory
		}
		n := min(len(p)-done, u.partSize-len(u.part))
		u.part = append(u.part, p[done:done+n]...)
		done += n
		if len(u.part) == u.partSize {
			if err := u.send(); err != nil {
				return done, err
			}
		}
	}
	return len(p), nil
}

// send uploads the current part.
func (u *Upload) send() error {
	if u.ctx.Err() != nil {
		return u.failure(context.Cause(u.ctx))
	}
	if len(u.parts) == maxParts {
		return u.failure(fmt.Errorf("it needs more than %d parts of %d MiB, which S3 does not allow", maxParts, u.partSize>>20))
	}
	p, body := &part{PartNumber: len(u.parts) + 1}, u.part
	u.parts, u.part = append(u.parts, p), nil
	u.work.Go(func() error {
		r := putRequest(u.name, [][]byte{body})
		r.query = url.Values{"partNumber": {strconv.Itoa(p.PartNumber)}, "uploadId": {u.id}}
		_, header, err := u.b.do(u.ctx, r)
		if err != nil {
			return fmt.Errorf("part %d: %w", p.PartNumber, err)
		}
		p.ETag = header.Get("ETag")
		return nil
	})
	return nil
}

func (u *Upload) failure(err error) error { return fmt.Errorf("upload %s: %w", u.name, err) }

// Commit sends the rest and creates the object, unless one of this name exists. If it fails, call
// Abort; another attempt needs a new Upload.
func (u *Upload) Commit(ctx context.Context) error {
	if len(u.part) > 0 || len(u.parts) == 0 {
		if err := u.send(); err != nil {
			return err
		}
	}
	if err := u.work.Wait(); err != nil {
		return u.failure(err)
	}
	body, err := xml.Marshal(struct {
		XMLName xml.Name `xml:"CompleteMultipartUpload"`
		Part    []*part
	}{Part: u.parts})
	if err != nil {
		return u.failure(err)
	}
	r := &request{
		method: http.MethodPost, object: u.name, query: url.Values{"uploadId": {u.id}}, body: [][]byte{body},
		ifAbsent: true, result: "CompleteMultipartUploadResult",
	}
	if err := u.b.publish(ctx, r, u.token); err != nil {
		return u.failure(err)
	}
	return nil
}

// abortTimeout bounds Abort, which is often called because the server does not respond.
const abortTimeout = 10 * time.Second

// Abort removes the uploaded parts if the server responds. Otherwise they stay until a lifecycle
// rule of the bucket removes them; they never become an object.
func (u *Upload) Abort() {
	u.stop()
	_ = u.work.Wait() // the failure is already known
	ctx, cancel := context.WithTimeout(context.Background(), abortTimeout)
	defer cancel()
	_, _, _ = u.b.do(ctx, &request{method: http.MethodDelete, object: u.name, query: url.Values{"uploadId": {u.id}}})
}
