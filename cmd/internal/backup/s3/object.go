package s3

import (
	"context"
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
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

// Stat looks up an object. IsNotFound matches the error if it does not exist.
func (b *Bucket) Stat(ctx context.Context, name string) (*Object, error) {
	_, header, err := b.do(ctx, &request{method: http.MethodHead, object: name})
	if refused, ok := errors.AsType[*Error](err); ok && refused.Code == "" {
		// The response to HEAD has no error code. Listing shows either the error or that only the
		// object is missing.
		if _, listing := b.page(ctx, url.Values{"prefix": {name}, "max-keys": {"1"}}); listing != nil {
			return nil, listing
		}
	}
	if err != nil {
		return nil, fmt.Errorf("object %s: %w", name, err)
	}
	size, err := strconv.ParseInt(header.Get("Content-Length"), 10, 64)
	if err != nil {
		return nil, fmt.Errorf("object %s: the S3 server did not return its size", name)
	}
	return &Object{b: b, name: name, tag: header.Get("ETag"), upload: header.Get(uploadHeader), Size: size}, nil
}

// From reads an object starting at an offset. The caller closes it.
func (o *Object) From(ctx context.Context, offset int64) (io.ReadCloser, error) {
	r := &request{method: http.MethodGet, object: o.name, header: map[string]string{"Range": fmt.Sprintf("bytes=%d-", offset)}}
	if o.tag != "" {
		r.header["If-Match"] = o.tag
	}
	var body io.ReadCloser
	err := retry(ctx, func(ctx context.Context) error {
		resp, err := o.b.send(ctx, r)
		if err != nil {
			return err
		}
		if resp.StatusCode != http.StatusPartialContent && offset > 0 {
			return errors.Join(errors.New("the S3 server ignores the range of a request"), resp.Body.Close())
		}
		body = resp.Body
		return nil
	})
	if err != nil {
		return nil, fmt.Errorf("object %s: %w", o.name, err)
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
	if err != nil && !IsNotFound(err) {
		return fmt.Errorf("delete object %s: %w", name, err)
	}
	return nil
}
