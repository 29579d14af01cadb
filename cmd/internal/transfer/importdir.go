package transfer

import (
	"context"
	"fmt"
	"io/fs"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/manykv/manykv/internal/records"
	"github.com/manykv/manykv/kv"
)

// ImportDir stores every regular file below a directory. The key is the file's path relative to the
// directory, with '/'. It follows links to files below the directory and, with Config.Follow, all
// links.
func (c Config) ImportDir(ctx context.Context, dir string, to setter, state StateFile) (*FileFigures, error) {
	c = c.WithDefaults()
	t, err := c.openTree(dir)
	if err != nil {
		return nil, fmt.Errorf("directory to import: %w", err)
	}
	defer t.close()
	mark, err := openBookmark(state, dir)
	if err != nil {
		return nil, err
	}
	if err := mark.announceTree(ctx, t); err != nil {
		return nil, err
	}
	if err := c.findFile(t, mark); err != nil {
		return nil, err
	}
	if !c.Input.Accepts(records.ParquetFiles) && t.again().looksLikeTable(ctx) {
		return nil, c.Input.Refuse(records.ParquetFiles,
			"%s looks like a Parquet table, but each file would become one pair: read its rows with --key-column NAME or --format parquet", dir)
	}
	earlier := mark.state.Keys
	stop := c.watch(ctx, "import", t)
	sender := mark.newSender(ctx, c)
	err = sender.Wait(forEach(t.batches(ctx), func(files []file) error { return sender.Send(t.batch(files, sender, to, &mark.state)) }))
	stop()
	if err != nil {
		return nil, mark.stopped(ctx, err)
	}
	sum := t.figures()
	sum.Earlier = earlier
	if t.after != nil { // the state file does not record what earlier runs have left out
		if sum.LeftOut, err = t.allLeftOut(ctx); err != nil {
			return nil, mark.stopped(ctx, err)
		}
	}
	return sum, mark.finished()
}

// allLeftOut returns the links and devices that an import of the whole tree omits.
func (t *tree) allLeftOut(ctx context.Context) (Remarks, error) {
	whole := t.again()
	whole.after = nil
	err := forEach(whole.walk(ctx), func(file) error { return nil })
	return whole.leftOut, err
}

// findFile skips to the point at which an earlier import stopped, if there was one.
func (c Config) findFile(t *tree, mark *bookmark) error {
	if !mark.begun() {
		return nil
	}
	last := mark.state.File
	if last == "" {
		return fmt.Errorf("state file %s belongs to an import of pairs, not of plain files: repeat its flags, or remove it to start over", mark.file)
	}
	var info fs.FileInfo
	path, err := t.resolve(last)
	if err == nil {
		info, err = t.stat(path)
	}
	if err != nil {
		return fmt.Errorf("the last file imported: %w; remove the state file to start over", err)
	}
	if err := mark.checkSame(last, info); err != nil {
		return err
	}
	c.Note(fmt.Sprintf("resuming after %q: %s stored before", last, count(mark.state.Keys, "file was", "files were")))
	t.after, t.skipped = strings.Split(last, "/"), mark.state.Skipped
	return nil
}

// batch returns the batch that reads files, stores them and advances the state.
func (t *tree) batch(files []file, sender *Sender, to setter, s *importState) Batch {
	sent := int64(0)
	write := func(ctx context.Context) error {
		// Split the batch again, because files may have grown since they were listed.
		return forEach(batches(t.pairs(files), pairSize), func(pairs []kv.Pair) error {
			changes := make([]kv.Change, len(pairs))
			for i, p := range pairs {
				changes[i] = kv.Change{Key: p.Key, Do: kv.ChangeSet, Value: p.Value}
			}
			if err := sender.Set(ctx, to, changes); err != nil {
				return fmt.Errorf("import: files %q to %q: %w", pairs[0].Key, pairs[len(pairs)-1].Key, err)
			}
			t.done.add(len(pairs), totalSize(pairs, func(p kv.Pair) int64 { return int64(len(p.Value)) }))
			sent += int64(len(pairs))
			return nil
		})
	}
	return Batch{Write: write, Bytes: totalSize(files, fileSize), Done: func() {
		last := files[len(files)-1]
		s.File = last.key
		s.Size = last.size
		s.Modified = last.modified
		s.Keys += sent
		s.Skipped = t.figures().Skipped
	}}
}

// figures returns the statistics so far.
func (t *tree) figures() *FileFigures {
	t.mu.Lock()
	defer t.mu.Unlock()
	return &FileFigures{Files: t.done.keys.Load(), throughput: t.done.throughput(), Skipped: t.skipped.clone(), LeftOut: t.leftOut.clone()}
}

// watch reports the progress in a tree until stop is called.
func (c Config) watch(ctx context.Context, what string, t *tree) (stop func()) {
	var total atomic.Int64 // bytes; 0 until they are counted
	var counting sync.WaitGroup
	ctx, cancel := context.WithCancel(ctx)
	if c.Measure { // a second walk computes the total for the progress bar
		counting.Go(func() { total.Store(t.again().count(ctx)) })
	}
	end := c.Watch(func() Progress {
		f := t.figures()
		return Progress{f.Bytes, total.Load(), fmt.Sprintf("%s: %s, %.1f MB, %.1f MB/s", what, count(f.Files, "file", "files"), megabytes(f.Bytes), f.MBPerSec)}
	})
	return func() {
		end()
		cancel()
		counting.Wait()
	}
}

// count returns the total size of all usable files, or 0 if interrupted.
func (t *tree) count(ctx context.Context) int64 {
	total := int64(0)
	for f, err := range t.usable(t.walk(ctx)) {
		if err != nil {
			return 0
		}
		total += f.size
	}
	return total
}
