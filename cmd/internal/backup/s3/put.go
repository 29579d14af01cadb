package s3

import (
	"context"
	"crypto/md5"
	"crypto/rand"
	"encoding/base64"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
)

// uploadHeader is metadata by which a writer recognizes its own object.
const uploadHeader = "X-Amz-Meta-Upload"

// codeConflict is the error code for a conditional write that has overlapped with another write or
// a deletion of the same name.
const codeConflict = "ConditionalRequestConflict"

// errExists means that another writer has taken a name.
var errExists = permanentError{fmt.Errorf("%w: it is not overwritten", fs.ErrExist)}

// Put creates an object from the chunks of its content, with a single request if the server allows
// that size. The error matches fs.ErrExist if the name is taken.
func (b *Bucket) Put(ctx context.Context, name string, chunks [][]byte) error {
	token := rand.Text()
	r := putRequest(name, chunks)
	r.header[uploadHeader] = token
	r.ifAbsent = !b.lacksConditions.Load()
	err := b.publish(ctx, r, token)
	if e, ok := errors.AsType[*Error](err); ok && e.isTooLarge() {
		return b.putInParts(ctx, name, chunks)
	}
	if err != nil {
		return fmt.Errorf("upload %s: %w", name, err)
	}
	return nil
}

func (b *Bucket) putInParts(ctx context.Context, name string, chunks [][]byte) error {
	u, err := b.Create(ctx, name)
	if err != nil {
		return err
	}
	if _, err = readerOf(chunks).WriteTo(u); err == nil {
		err = u.Commit(ctx)
	}
	if err != nil {
		u.Abort()
	}
	return err
}

// putRequest returns a request with the only checksum that all servers accept. Buckets with Object
// Lock require one.
func putRequest(name string, body [][]byte) *request {
	header := map[string]string{"Content-MD5": base64.StdEncoding.EncodeToString(digest(md5.New(), body...))}
	return &request{method: http.MethodPut, object: name, header: header, body: body}
}

// publish sends the request that creates an object whose uploadHeader is token.
func (b *Bucket) publish(ctx context.Context, r *request, token string) error {
	err := b.retry(ctx, func() error {
		// Look before every attempt: the name may have been taken during an outage, or by an
		// attempt whose response was lost.
		if err := b.checkWriter(ctx, r.object, token); !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		_, _, err := b.doOnce(ctx, r)
		if e, ok := errors.AsType[*Error](err); ok && e.Code == codeConflict && r.method == http.MethodPost {
			return b.afterConflict(ctx, r.object, token, err)
		}
		return err
	})
	refused, ok := errors.AsType[*Error](err)
	switch {
	case !ok || errors.As(err, new(permanentError)):
		return err
	case r.ifAbsent && refused.mayRejectCondition():
		if r.method == http.MethodPut && refused.isNotImplemented() {
			b.lacksConditions.Store(true)
		}
		r.ifAbsent = false
		return b.publish(ctx, r, token)
	case b.checkWriter(ctx, r.object, token) == nil: // an earlier attempt has taken effect late
		return nil
	case refused.Status == http.StatusPreconditionFailed:
		return errExists
	}
	return err
}

// afterConflict returns the result of a multipart upload whose completion has conflicted with
// another request. Unlike a PUT, it cannot be repeated: Amazon requires a new upload. An Upload no
// longer has its parts, so only the caller can start one.
func (b *Bucket) afterConflict(ctx context.Context, name, token string, conflict error) error {
	err := b.checkWriter(ctx, name, token) // the other request may be an earlier attempt
	if errors.Is(err, fs.ErrNotExist) {
		return permanentError{fmt.Errorf("it must start again, because another request has changed this name: %w", conflict)}
	}
	if err != nil {
		return permanentError{err}
	}
	return nil
}

// checkWriter returns nil if an object exists and its uploadHeader is token.
func (b *Bucket) checkWriter(ctx context.Context, name, token string) error {
	o, err := b.Stat(ctx, name)
	if err == nil && o.upload != token {
		return errExists
	}
	return err
}
