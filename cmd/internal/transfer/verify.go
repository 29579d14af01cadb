package transfer

import (
	"cmp"
	"context"
	"crypto/sha256"
	"fmt"

	"golang.org/x/sync/errgroup"

	"github.com/manykv/manykv/kv"
)

// Comparison is the result of comparing files with their values.
type Comparison struct {
	FileFigures
	Through   string  `json:"through"` // address of the node that was read
	Differing Remarks `json:"differing"`
}

// VerifyDir compares the SHA-256 sums of all files with those of their values. It selects
// the same files as ImportDir.
func (c Config) VerifyDir(ctx context.Context, dir string, from Getter) (*Comparison, error) {
	c = c.WithDefaults()
	t, err := c.openTree(dir)
	if err != nil {
		return nil, fmt.Errorf("directory to compare: %w", err)
	}
	defer t.close()
	sum := Comparison{Through: c.Through}
	compare := func(f file, stored *kv.Item) {
		content, ok := t.read(f)
		if !ok {
			return
		}
		if why := difference(content, kv.TypeString, stored); why != "" {
			t.mu.Lock()
			sum.Differing.add(f.key, why)
			t.mu.Unlock()
		}
		t.done.add(1, int64(len(content)))
	}
	defer c.watch(ctx, "verify", t)()
	work, ctx := errgroup.WithContext(ctx)
	work.SetLimit(cmp.Or(c.Parallel, readers))
	for batch, err := range t.batches(ctx) {
		work.Go(func() error {
			if err != nil {
				return err
			}
			return c.eachFile(ctx, from, batch, compare)
		})
	}
	if err := work.Wait(); err != nil {
		return nil, err
	}
	sum.FileFigures = *t.figures()
	return &sum, nil
}

// eachFile calls use with each file and its pair, or nil if its key is missing.
func (c Config) eachFile(ctx context.Context, from Getter, batch []file, use func(file, *kv.Item)) error {
	keys := keysOf(batch, func(f file) string { return f.key })
	err := eachValue(ctx, c.items(from), keys, func(i int, stored *kv.Item) error {
		use(batch[i], stored)
		return nil
	})
	if err != nil {
		return fmt.Errorf("files %q to %q: %w", keys[0], keys[len(keys)-1], err)
	}
	return nil
}

// difference describes how a value differs from a file's content; it returns "" if it does not.
func difference(content []byte, of kv.Type, stored *kv.Item) string {
	if stored == nil {
		return "no such key"
	}
	if stored.Type != of {
		return fmt.Sprintf("the file has a %v, the bucket a %v", of, stored.Type)
	}
	want, got := sha256.Sum256(content), sha256.Sum256(stored.Value)
	if want == got {
		return ""
	}
	return fmt.Sprintf("the file has %s and SHA-256 %x…, its value %s and %x…",
		count(len(content), "byte", "bytes"), want[:8], count(len(stored.Value), "byte", "bytes"), got[:8])
}
