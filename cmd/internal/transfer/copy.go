package transfer

import (
	"context"
	"iter"
	"sync/atomic"

	"golang.org/x/sync/errgroup"

	"github.com/manykv/manykv/kv"
)

// Copy copies the pairs of one bucket to another, with their remaining TTLs, and returns their
// number. Pages are copied in parallel, because each key is in only one of them.
func (c Config) Copy(ctx context.Context, from source, to setter) (keys int64, err error) {
	c = c.withDefaults()
	var copied atomic.Int64
	defer c.Watch(func() Progress { return Progress{Text: "copy: " + count(copied.Load(), "key", "keys")} })()
	sender := c.NewSender(ctx)
	reads, ctx := errgroup.WithContext(ctx)
	reads.SetLimit(readers)
	for page, err := range Pages(ctx, from, c.Prefix, 0) {
		if err != nil {
			reads.Go(func() error { return err })
			break
		}
		reads.Go(func() error {
			return forEach(batches(c.changes(ctx, from, page.Keys), changeSize), func(changes []kv.Change) error {
				return sender.Send(Batch{
					Write: func(ctx context.Context) error { return sender.Set(ctx, to, changes) },
					Bytes: totalSize(changes, changeSize),
					Done:  func() { copied.Add(int64(len(changes))) },
				})
			})
		})
	}
	err = sender.Wait(reads.Wait())
	return copied.Load(), err
}

// changes yields changes that set keys to their values in a bucket, and omits keys that no longer
// exist.
func (c Config) changes(ctx context.Context, from source, keys []string) iter.Seq2[kv.Change, error] {
	return func(yield func(kv.Change, error) bool) {
		for items, err := range getRuns(ctx, c.items(from), keys) {
			if err != nil {
				yield(kv.Change{}, err)
				return
			}
			for i, item := range items {
				if item != nil && !yield(kv.Change{Key: keys[i], Do: kv.ChangeSet, Value: item.Value, TTL: item.TTL, Type: item.Type}, nil) {
					return
				}
			}
			keys = keys[len(items):]
		}
	}
}

func changeSize(c kv.Change) int64 { return int64(len(c.Key) + len(c.Value)) }
