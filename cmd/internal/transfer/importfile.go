package transfer

import (
	"context"
	"fmt"
	"iter"
	"strings"
	"time"

	"github.com/manykv/manykv/internal/records"
	"github.com/manykv/manykv/internal/resend"
	"github.com/manykv/manykv/internal/wait"
)

// ImportFile imports the pairs of a file. The last occurrence of a key wins. To resume, it
// reads the file from the beginning and checks that the part already imported is
// unchanged; the rest may have been edited.
func (c Config) ImportFile(ctx context.Context, in *PairsFile, to setter, state StateFile) (*ImportedFile, error) {
	c = c.WithDefaults()
	mark, err := openBookmark(state, in.source)
	if err != nil {
		return nil, err
	}
	if err := mark.checkRead(in.source, in.info, in.input); err != nil {
		return nil, err
	}
	i := &fileImport{pairImport: c.newPairImport(ctx, mark, to), seen: newPairsHash(), sent: mark.state.Keys, repeated: newRepeats()}
	if in.bytes == 0 { // a pipe may be silent for long, which must not delay the error of a batch
		pipe := wait.Interruptible(i.sender.open, in.from)
		defer func() { _ = pipe.Close() }() // always nil
		in.from = pipe
	}
	stop := c.Watch(func() Progress { return in.progress("import", i.done) })
	err = i.sender.Wait(forEach(batches(i.afterMark(ctx, in, c.Note), recordSize), i.send))
	stop()
	if err != nil {
		return nil, i.stopped(ctx, err)
	}
	sum := &ImportedFile{*i.figures(), i.unterminated}
	sum.Metadata = i.metadata
	sum.Repeated = i.repeated.pairs
	sum.RepeatedKeys = i.repeated.keys
	return sum, mark.finished()
}

// fileImport is an import of a file in progress.
type fileImport struct {
	pairImport
	seen         *pairsHash // hash of all pairs that were sent, now or before the import was resumed
	sent         int64      // the number of these pairs
	metadata     int64      // pairs read so far that have metadata
	repeated     *repeats
	unterminated string    // see ImportedFile
	unfinished   []stretch // what was sent, in order, from the first batch that failed on
}

// send starts the batch for the next pairs of the file.
func (i *fileImport) send(pairs []records.Record) error {
	hash := ""
	if i.mark.file != "" {
		for n := range pairs {
			i.seen.add(&pairs[n])
		}
		hash = i.seen.sum()
	}
	i.sent += int64(len(pairs))
	if err := i.mark.announce(sentPrefix{i.sent, hash}); err != nil {
		return err
	}
	first, last := &pairs[0], &pairs[len(pairs)-1]
	b := i.batch(pairs, i.sendBatch, func(s *importState) {
		s.Version = hashedVersion
		s.Hash = hash
		s.Size = 0
		s.Modified = time.Time{}
		s.Line, s.Offset = last.Line, last.Offset
	})
	b.Keys = keysOf(pairs, recordKey)
	b.Unfinished = func(err error) {
		i.unfinished = append(i.unfinished, stretch{len(pairs), first, last, err == nil})
	}
	return i.sender.Send(b)
}

// afterMark yields the pairs after those imported earlier, which must be unchanged.
func (i *fileImport) afterMark(ctx context.Context, in *PairsFile, note func(string)) iter.Seq2[records.Record, error] {
	before := i.mark.state // a copy, because the state changes while pairs are read
	return func(yield func(records.Record, error) bool) {
		n := int64(0)
		for record, err := range i.mark.checkSent(in.name, in.pairs(i.sender.cfg.Limits)) {
			if err == nil && !wantsUniqueKeys(&in.input, record.Format) {
				i.repeated.add(record.Key)
			}
			if record.Unterminated {
				i.unterminated = span(&record, &record) + " of " + in.name
			}
			if record.Metadata {
				i.metadata++
			}
			if err == nil && n < before.Keys {
				if ctx.Err() != nil {
					return
				}
				i.seen.add(&record)
				n++
				if n < before.Keys {
					continue
				}
				if err = i.mark.checkHash(in, record.Format.Unit(), i.seen); err == nil {
					note(fmt.Sprintf("resuming after %s: %s stored before", span(&record, &record), count(n, "key was", "keys were")))
					continue
				}
			}
			if !yield(record, err) || err != nil {
				return
			}
		}
		if n < before.Keys {
			yield(records.Record{}, changed{fmt.Errorf("%s has %s, but %d were imported from it before: remove the state file %s to start over",
				in.name, count(n, "pair", "pairs"), before.Keys, i.mark.file)})
		}
	}
}

// sendBatch sends pairs. Its error names the line of a rejected pair, or else those of the batch.
func (i *fileImport) sendBatch(ctx context.Context, batch []records.Record) error {
	failure, err := i.sender.write(ctx, i.to, recordChanges(batch))
	if err == nil {
		return nil
	}
	if isRejected(err) {
		batch, err = resend.Pick(batch, failure.Positions), failure.Last
	}
	return fmt.Errorf("import: %s: %w", spanOf(batch), err)
}

// stretch is consecutive pairs of a file.
type stretch struct {
	pairs       int
	first, last *records.Record
	written     bool
}

// stopped returns the error of an import that ended early, with the outcome of all that was sent.
func (i *fileImport) stopped(ctx context.Context, err error) error {
	err = i.mark.stopped(ctx, err)
	unnamed := i.unfinished
	if ctx.Err() == nil && len(unnamed) > 0 {
		unnamed = unnamed[1:] // err is that of the first unfinished batch
	}
	if len(unnamed) == 0 {
		return err
	}
	var merged []stretch
	for _, s := range unnamed {
		if last := len(merged) - 1; last >= 0 && merged[last].written == s.written {
			merged[last].pairs += s.pairs
			merged[last].last = s.last
		} else {
			merged = append(merged, s)
		}
	}
	var text strings.Builder
	for _, s := range merged {
		outcome := "possibly imported"
		if s.written {
			outcome = "imported"
		}
		fmt.Fprintf(&text, "%s on %s (%s), ", count(s.pairs, "pair", "pairs"), span(s.first, s.last), outcome)
	}
	return fmt.Errorf("%w; already sent: %sand nothing after that", err, &text)
}

// span says where the pairs from first to last are in their source.
func span(first, last *records.Record) string {
	unit, of := first.Format.Unit(), ""
	if last.Part != "" {
		of = " of " + last.Part
	}
	switch {
	case first.Part != last.Part:
		return span(first, first) + " to " + span(last, last)
	case first.Line == last.Line:
		return fmt.Sprintf("%s %d%s", unit, first.Line, of)
	default:
		return fmt.Sprintf("%ss %d to %d%s", unit, first.Line, last.Line, of)
	}
}

// spanOf says where a batch is in its file.
func spanOf(batch []records.Record) string {
	return span(&batch[0], &batch[len(batch)-1])
}
