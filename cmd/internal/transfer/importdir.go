package transfer

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"time"
)

// ImportDir stores every regular file below a directory. The key is the file's path relative to the
// directory, with '/'. It follows links to files below the directory and, with Config.Follow, all
// links.
func (c Config) ImportDir(ctx context.Context, dir string, to setter, state StateFile) (*FileFigures, error) {
	c = c.withDefaults()
	t, err := openTree(dir, c.Follow)
	if err != nil {
		return nil, fmt.Errorf("directory to import: %w", err)
	}
	defer t.close()
	mark, err := openBookmark(state, dir)
	if err != nil {
		return nil, err
	}
	if err := c.findFile(t, mark); err != nil {
		return nil, err
	}
	earlier := mark.state.Keys
	sum, err := c.importFiles(ctx, t, to, mark)
	if err != nil {
		return nil, mark.stopped(ctx, err)
	}
	sum.Earlier = earlier
	return sum, mark.finished()
}

// findFile skips to the point at which an earlier import stopped, if there was one.
func (c Config) findFile(t *tree, mark *bookmark) error {
	if !mark.begun() {
		return nil
	}
	last := mark.state.File
	path, err := t.resolve(last)
	if err != nil {
		return fmt.Errorf("the last file imported: %w; remove the state file to start over", err)
	}
	info, err := t.stat(path)
	if err != nil {
		return fmt.Errorf("the last file imported: %w; remove the state file to start over", err)
	}
	if err := mark.checkSame(last, info); err != nil {
		return err
	}
	c.Note(fmt.Sprintf("resuming after %q: %s imported before", last, count(mark.state.Keys, "file was", "files were")))
	t.after, t.skipped = strings.Split(last, "/"), mark.state.Skipped
	return nil
}

func (c Config) importFiles(ctx context.Context, t *tree, to setter, mark *bookmark) (*FileFigures, error) {
	took, err := c.watch(ctx, "import", t, func(ctx context.Context) error {
		p := mark.pipeline(ctx, c)
		for files, err := range t.batches(ctx) {
			if err == nil {
				err = p.Send(t.batch(files, p.setter(to), &mark.state))
			}
			if err != nil {
				return p.Wait(err)
			}
		}
		return p.Wait(nil)
	})
	if err != nil {
		return nil, err
	}
	return t.figures(took), nil
}

// batch returns the batch that reads files, stores them and advances the state.
func (t *tree) batch(files []file, to setter, s *importState) Batch {
	sent := int64(0)
	write := func(ctx context.Context) error {
		// Split the batch again, because files may have grown since they were listed.
		for pairs, err := range batches(t.pairs(files), pairSize) {
			if err == nil {
				err = to.SetMany(ctx, pairs)
			}
			if err != nil {
				return fmt.Errorf("import: files %q to %q: %w", pairs[0].Key, pairs[len(pairs)-1].Key, err)
			}
			for _, pair := range pairs {
				t.bytes.Add(int64(len(pair.Value)))
			}
			t.files.Add(int64(len(pairs)))
			sent += int64(len(pairs))
		}
		return nil
	}
	return Batch{Write: write, Bytes: totalSize(files, fileSize), Done: func() {
		last := files[len(files)-1]
		s.File, s.Size, s.Modified = last.key, last.size, last.modified
		s.Keys += sent
		s.Skipped = t.skippedSoFar()
	}}
}

func (t *tree) figures(took time.Duration) *FileFigures {
	t.mu.Lock()
	defer t.mu.Unlock()
	return &FileFigures{
		Files: t.files.Load(), Bytes: t.bytes.Load(), Seconds: took.Seconds(),
		KeysPerSec: perSecond(float64(t.files.Load()), took),
		MBPerSec:   perSecond(megabytes(t.bytes.Load()), took),
		Skipped:    t.skipped,
		LeftOut:    t.leftOut,
	}
}

// skippedSoFar returns a copy of the remarks.
func (t *tree) skippedSoFar() Remarks {
	t.mu.Lock()
	defer t.mu.Unlock()
	return Remarks{t.skipped.Count, slices.Clone(t.skipped.First)}
}

// watch runs work and reports its progress.
func (c Config) watch(ctx context.Context, what string, t *tree, work func(context.Context) error) (time.Duration, error) {
	var total atomic.Int64 // bytes; 0 until they are counted
	counting, stop := context.WithCancel(ctx)
	counted := make(chan struct{})
	go func() {
		defer close(counted)
		if c.Measure { // a second walk computes the total for the progress bar
			total.Store(t.again().count(counting))
		}
	}()
	start := time.Now()
	end := c.Watch(func() Progress {
		done := t.bytes.Load()
		return Progress{done, total.Load(), fmt.Sprintf("%s: %s, %.1f MB, %.1f MB/s", what, count(t.files.Load(), "file", "files"), megabytes(done),
			perSecond(megabytes(done), time.Since(start)))}
	})
	err := work(ctx)
	took := time.Since(start)
	end()
	stop()
	<-counted
	return took, err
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
