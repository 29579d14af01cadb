package s3

import (
	"context"
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"net/url"
	"slices"
	"strconv"
)

// Object is an existing object.
type Object struct {
	b      *Bucket
	name   string
	tag    string // identifies its content, because the object may be replaced
	upload string // value of uploadHeader
	Size   int64
}

// Stat looks up an object. The error matches fs.ErrNotExist if it does not exist.
func (b *Bucket) Stat(ctx context.Context, name string) (*Object, error) {
	_, header, err := b.do(ctx, &request{method: http.MethodHead, object: name})
	if err != nil {
		return nil, fmt.Errorf("object %s: %w", name, b.explain(ctx, name, err))
	}
	size, err := strconv.ParseInt(header.Get("Content-Length"), 10, 64)
	if err != nil {
		return nil, fmt.Errorf("object %s: the S3 server did not return its size", name)
	}
	return &Object{b: b, name: name, tag: header.Get("ETag"), upload: header.Get(uploadHeader), Size: size}, nil
}

// explain finds out why the server has refused to read an object. The response to HEAD has no error
// code, and some servers answer 403 for a missing object if s3:ListBucket is limited to a prefix.
// Listing the name tells, but costs as much as a write.
func (b *Bucket) explain(ctx context.Context, name string, err error) error {
	refused, ok := errors.AsType[*Error](err)
	if !ok || retryable(refused) || refused.Code != "" && refused.Code != "AccessDenied" {
		return err
	}
	if refused.Status == http.StatusNotFound && b.worked.Load() { // the bucket exists
		return err
	}
	names, listing := b.List(ctx, name)
	switch {
	case listing != nil:
		return listing
	case refused.Status != http.StatusForbidden:
		return err
	case slices.Contains(names, name):
		return &Error{Status: refused.Status, Code: "AccessDenied", Message: refused.Message}
	}
	return fs.ErrNotExist
}

// From reads an object starting at an offset. The caller closes it.
func (o *Object) From(ctx context.Context, offset int64) (io.ReadCloser, error) {
	r := &request{method: http.MethodGet, object: o.name, header: map[string]string{"Range": fmt.Sprintf("bytes=%d-", offset)}}
	if o.tag != "" {
		r.header["If-Match"] = o.tag
	}
	var body io.ReadCloser
	err := o.b.retry(ctx, func() error {
		resp, err := o.b.send(ctx, r)
		if err != nil {
			return err
		}
		if resp.StatusCode != http.StatusPartialContent && offset > 0 {
			_ = resp.Body.Close() // nothing was read
			return permanentError{errors.New("the S3 server ignores the range of a request")}
		}
		body = resp.Body
		return nil
	})
	if err != nil {
		return nil, fmt.Errorf("object %s: %w", o.name, o.b.explain(ctx, o.name, err))
	}
	return body, nil
}

// page is one part of a list of objects.
type page struct {
	Contents              []struct{ Key string }
	EncodingType          string
	IsTruncated           bool
	NextContinuationToken string
}

func (b *Bucket) page(ctx context.Context, q url.Values) (*page, error) {
	q.Set("list-type", "2")
	q.Set("encoding-type", "url") // XML cannot contain some characters
	answer, _, err := b.do(ctx, &request{method: http.MethodGet, query: q})
	if errors.Is(err, fs.ErrNotExist) { // it must not pass for a missing object or an empty directory
		err = &Error{Status: http.StatusNotFound, Code: "NoSuchBucket", Message: "check the endpoint and the bucket's name"}
	}
	if err != nil {
		return nil, err
	}
	p := &page{}
	if err := xml.Unmarshal(answer, p); err != nil {
		return nil, fmt.Errorf("the S3 server's list of objects: %w", err)
	}
	return p, nil
}

// List returns the names of objects that begin with prefix and have no slash after it, sorted.
func (b *Bucket) List(ctx context.Context, prefix string) (names []string, err error) {
	q := url.Values{"prefix": {prefix}, "delimiter": {"/"}}
	for {
		p, err := b.page(ctx, q)
		if err != nil {
			return nil, err
		}
		for _, object := range p.Contents {
			name := object.Key
			if decoded, err := url.QueryUnescape(name); err == nil && p.EncodingType == "url" {
				name = decoded
			}
			names = append(names, name)
		}
		if !p.IsTruncated {
			return names, nil
		}
		if p.NextContinuationToken == "" || p.NextContinuationToken == q.Get("continuation-token") {
			return nil, errors.New("the S3 server's list of objects is incomplete, but names no next page")
		}
		q.Set("continuation-token", p.NextContinuationToken)
	}
}

// Remove deletes an object. It returns no error if the object does not exist.
func (b *Bucket) Remove(ctx context.Context, name string) error {
	_, _, err := b.do(ctx, &request{method: http.MethodDelete, object: name})
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("delete object %s: %w", name, err)
	}
	return nil
}
