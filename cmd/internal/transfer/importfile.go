package transfer

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"time"

	"github.com/manykv/manykv/internal/records"
	"github.com/manykv/manykv/internal/wait"
	"github.com/manykv/manykv/kv"
)

// ImportFile imports the pairs of a file. The last occurrence of a key wins. To resume, it
// reads the file from the beginning and checks that the part already imported is
// unchanged; the rest may have been edited.
func (c Config) ImportFile(ctx context.Context, in *PairsFile, to setter, state StateFile) (*PairFigures, error) {
	c = c.withDefaults()
	mark, err := openBookmark(state, in.source)
	if err != nil {
		return nil, err
	}
	if err := mark.checkRead(in.source, in.info, in.input); err != nil {
		return nil, err
	}
	i := &fileImport{mark: mark, pipeline: mark.pipeline(ctx, c), seen: newPairsHash()}
	i.to = i.pipeline.setter(to)
	if in.size() == 0 { // a pipe may be silent for long, which must not delay the error of a batch
		pipe := wait.Interruptible(i.pipeline.open, in.from)
		defer func() { _ = pipe.Close() }() // always nil
		in.from = pipe
	}
	earlier, start := mark.state.Keys-mark.state.Expired, time.Now()
	stop := c.Watch(func() Progress { return Progress{in.read.Load(), in.size(), "import: " + i.figures(start).String()} })
	err = i.pipeline.Wait(i.send(c.afterMark(ctx, in, mark, i.seen)))
	stop()
	if err != nil {
		return nil, i.stopped(ctx, err)
	}
	sum := i.figures(start)
	sum.Earlier, sum.Expired, sum.Metadata = earlier, mark.state.Expired, in.metadata
	sum.Repeated, sum.RepeatedKeys = in.repeated.pairs, in.repeated.keys
	return sum, mark.finished()
}

func recordSize(r records.Record) int64 { return pairSize(r.Pair) }

// fileImport is an import of a file in progress.
type fileImport struct {
	to       setter
	mark     *bookmark
	pipeline *Pipeline
	seen     *pairsHash // hash of all pairs that were sent, now or before the import was resumed
	imported
	unfinished stretches
}

// send reads pairs and starts their batches.
func (i *fileImport) send(pairs iter.Seq2[records.Record, error]) error {
	for batch, err := range batches(pairs, recordSize) {
		if err == nil {
			err = i.pipeline.Send(i.batch(batch))
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// batch returns the batch for the next pairs of the file.
func (i *fileImport) batch(pairs []records.Record) Batch {
	keys, hash := make([]string, len(pairs)), ""
	for n := range pairs {
		keys[n] = pairs[n].Key
	}
	if i.mark.file != "" {
		for n := range pairs {
			i.seen.add(&pairs[n])
		}
		hash = i.seen.sum()
	}
	first, last, expired := &pairs[0], &pairs[len(pairs)-1], int64(0)
	return Batch{
		Write: func(ctx context.Context) (err error) {
			expired, err = i.write(pairs, func(left []records.Record) error { return sendBatch(ctx, i.to, left) })
			return err
		},
		Bytes: totalSize(pairs, recordSize),
		Keys:  keys,
		Done: func() {
			s := &i.mark.state
			s.Version, s.Hash, s.Size, s.Modified = hashedVersion, hash, 0, time.Time{}
			s.Line, s.Offset = last.Line, last.Offset
			s.Keys += int64(len(pairs))
			s.Expired += expired
		},
		Unfinished: func(err error) {
			i.unfinished = append(i.unfinished, stretch{len(pairs), first.Format.Unit(), first.Line, last.Line, err == nil})
		},
	}
}

// stopped returns the error of an import that ended early, with the outcome of all that was sent.
func (i *fileImport) stopped(ctx context.Context, err error) error {
	named := 1 // err is that of the first unfinished batch
	if ctx.Err() != nil {
		named = 0
	}
	return i.unfinished.explain(i.mark.stopped(ctx, err), named)
}

// afterMark yields the pairs after those imported earlier, which must be unchanged.
func (c Config) afterMark(ctx context.Context, in *PairsFile, mark *bookmark, seen *pairsHash) iter.Seq2[records.Record, error] {
	before := mark.state // a copy, because the state changes while pairs are read
	return func(yield func(records.Record, error) bool) {
		n := int64(0)
		for record, err := range in.pairs() {
			if err == nil {
				in.repeated.add(record.Key)
			}
			if err == nil && n < before.Keys {
				if ctx.Err() != nil {
					return
				}
				seen.add(&record)
				if n++; n < before.Keys {
					continue
				}
				if err = mark.checkHash(in.name, record.Format.Unit(), seen); err == nil {
					c.Note(fmt.Sprintf("resuming after %s %d: %s imported before", record.Format.Unit(), record.Line, count(n, "key was", "keys were")))
					continue
				}
			}
			if !yield(record, err) || err != nil {
				return
			}
		}
		if n < before.Keys {
			yield(records.Record{}, changed{fmt.Errorf("%s has %s, but %d were imported from it before: remove the state file %s to start over",
				in.name, count(n, "pair", "pairs"), before.Keys, mark.file)})
		}
	}
}

// sendBatch sends pairs. If a batch is rejected for its content, it is split in halves, so that the
// error names the line and all pairs before it are stored.
func sendBatch(ctx context.Context, to setter, batch []records.Record) error {
	err := setRecords(ctx, to, batch)
	if half := len(batch) / 2; half > 0 && (errors.Is(err, kv.ErrTooLarge) || errors.Is(err, kv.ErrInvalid)) {
		if err := sendBatch(ctx, to, batch[:half]); err != nil {
			return err
		}
		return sendBatch(ctx, to, batch[half:])
	}
	if err != nil {
		return fmt.Errorf("import: %s: %w", spanOf(batch), err)
	}
	return nil
}
