package transfer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/manykv/manykv/kv"
)

// Exports have the bucket's values, so only their owner may read them.
const privateFile, privateDir = 0o600, 0o700

// export is an export in progress.
type export struct {
	Config
	from   source
	cursor uint64 // all pairs before it are written
}

// Export writes the pairs of a bucket from a cursor on; 0 means the beginning. If it fails, next is
// the cursor from which to resume; some pairs after it may already have been written.
func (c Config) Export(ctx context.Context, from source, w io.Writer, cursor uint64) (sum *PairFigures, next uint64, err error) {
	e := &export{Config: c.WithDefaults(), from: from, cursor: cursor}
	sum, err = e.encode(ctx, w, nothing)
	return sum, e.cursor, err
}

// ExportFile writes the pairs to a file that gets its final name when it is complete. With resume,
// it appends the missing pairs to a partial file, which must have the same origin. hash is the hash
// by which the bucket is ordered. A partial file that cannot be resumed is removed.
func (c Config) ExportFile(ctx context.Context, from source, hash func(key string) uint64, name string, resume bool) (*PairFigures, error) {
	e := &export{Config: c.WithDefaults(), from: from}
	begun := origin{Prefix: e.Prefix}
	if b, ok := from.(identified); ok {
		begun.Bucket = BucketID(b)
	}

	var part *partFile
	var err error
	switch {
	case resume && !e.Output.Resumable():
		err = errNotResumable
	case resume:
		part, e.cursor, err = resumePart(name, begun, hash)
	default:
		part, err = beginPart(name, begun)
	}
	if err != nil {
		return nil, err
	}
	sum, err := e.encode(ctx, part, part.mark)
	if err != nil && !e.Output.Resumable() {
		return nil, errors.Join(err, part.discard())
	}
	if err != nil {
		if keeping := part.keep(); keeping != nil {
			return nil, errors.Join(err, keeping)
		}
		return nil, Stopped{err}
	}
	return sum, part.complete()
}

// encode writes the pairs in the format of Output and calls marked after each complete page.
func (e *export) encode(ctx context.Context, w io.Writer, marked func() error) (*PairFigures, error) {
	to, err := e.Output.encoder(w, e.cursor != 0)
	if err != nil {
		return nil, err
	}
	write := func(key string, item *kv.Item) error { return writeError(to.write(key, item, expiryOf(item))) }
	flush := func() error {
		if err := to.flush(); err != nil {
			return writeError(err)
		}
		return marked()
	}
	sum, err := e.run(ctx, write, flush)
	if err == nil {
		err = flush() // a header, if there was no page
	}
	if err != nil {
		return nil, err
	}
	return sum, writeError(to.end())
}

// expiryOf returns when an item that was just read expires, to the millisecond; the zero time means
// never.
func expiryOf(item *kv.Item) time.Time {
	if item.TTL == 0 {
		return time.Time{}
	}
	return time.Now().Add(item.TTL + time.Millisecond - 1).UTC().Truncate(time.Millisecond)
}

func writeError(err error) error {
	if err != nil {
		return fmt.Errorf("write the export: %w", err)
	}
	return nil
}

// run calls write for each remaining pair of the bucket, and written after each page.
func (e *export) run(ctx context.Context, write func(key string, item *kv.Item) error, written func() error) (*PairFigures, error) {
	done := newCounter()
	defer e.Watch(func() Progress { return Progress{Text: "export: " + done.pairFigures().String()} })()
	err := forEach(e.pagesToRead(ctx, e.from, e.cursor), func(page Page) error {
		err := eachOfRuns(e.itemsOf(ctx, e.from, page), func(i int, item *kv.Item) error {
			if item == nil { // deleted since it was listed
				return nil
			}
			done.add(1, int64(len(page.Keys[i])+len(item.Value)))
			return write(page.Keys[i], item)
		})
		if err != nil {
			return cmp.Or(context.Cause(ctx), err)
		}
		if err = written(); err == nil {
			e.cursor = page.Next
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	return done.pairFigures(), nil
}
