package backup

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"strings"

	"github.com/manykv/manykv/cmd/internal/backup/s3"
)

// objects stores backups as S3 objects whose names begin with dir.
type objects struct {
	b   *s3.Bucket
	dir string // "" or ends with a slash
}

// ReportOutages makes the place call note when it waits for S3, which can take minutes.
func (p *Place) ReportOutages(note func(text string)) {
	if o, ok := p.storage.(objects); ok {
		o.b.ReportOutages(note)
	}
}

func (o objects) create(ctx context.Context, name string) (target, error) {
	// Backup processes compete for the names of segments, which are small enough to buffer.
	if _, isSegment := parseArchiveName(name); isSegment {
		return &bufferedObject{b: o.b, name: o.dir + name}, nil
	}
	u, err := o.b.Create(ctx, o.dir+name)
	if err != nil {
		return nil, err
	}
	return u, nil
}

// bufferedObject is a target that is uploaded with one request.
type bufferedObject struct {
	b      *s3.Bucket
	name   string
	chunks [][]byte // the content; a single growing buffer would take twice the memory
}

func (o *bufferedObject) Write(p []byte) (int, error) {
	o.chunks = append(o.chunks, bytes.Clone(p))
	return len(p), nil
}

func (o *bufferedObject) Commit(ctx context.Context) error { return o.b.Put(ctx, o.name, o.chunks) }

func (*bufferedObject) Abort() {}

func (o objects) open(ctx context.Context, name string) (*stored, error) {
	found, err := o.b.Stat(ctx, o.dir+name)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("%w: the bucket has no object %s", ErrNone, o.dir+name)
	}
	if err != nil {
		return nil, err
	}
	return &stored{size: found.Size, from: found.From, close: func() {}}, nil
}

// list returns only names that backups can have, because the bucket may have thousands of other
// objects.
func (o objects) list(ctx context.Context, prefix string) (names []string, err error) {
	all, err := o.b.List(ctx, o.dir+prefix)
	for _, name := range all {
		names = append(names, strings.TrimPrefix(name, o.dir))
	}
	return names, err
}

func (o objects) remove(ctx context.Context, name string) error { return o.b.Remove(ctx, o.dir+name) }

func (o objects) close() { o.b.Close() }
