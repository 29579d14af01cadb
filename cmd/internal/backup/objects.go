package backup

import (
	"context"
	"fmt"
	"strings"

	"github.com/manykv/manykv/cmd/internal/backup/s3"
)

// objects stores backups as S3 objects whose names begin with dir.
type objects struct {
	b   *s3.Bucket
	dir string // "" or ends with a slash
}

func (o objects) create(ctx context.Context, name string) (target, error) {
	if err := o.isFree(ctx, name); err != nil {
		return nil, err
	}
	u, err := o.b.Create(ctx, o.dir+name)
	if err != nil {
		return nil, err
	}
	return &object{u, func(ctx context.Context) error { return o.isFree(ctx, name) }}, nil
}

// isFree returns an error if an object of this name exists.
func (o objects) isFree(ctx context.Context, name string) error {
	_, err := o.b.Stat(ctx, o.dir+name)
	switch {
	case err == nil:
		return fmt.Errorf("object %s already exists: it is not overwritten", o.dir+name)
	case s3.IsNotFound(err):
		return nil
	default:
		return err
	}
}

// object is a backup that is being uploaded.
type object struct {
	*s3.Upload
	isFree func(ctx context.Context) error
}

func (o *object) Commit(ctx context.Context) error {
	if err := o.isFree(ctx); err != nil { // check again
		return err
	}
	return o.Upload.Commit(ctx)
}

func (o objects) open(ctx context.Context, name string) (*stored, error) {
	found, err := o.b.Stat(ctx, o.dir+name)
	if s3.IsNotFound(err) {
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
