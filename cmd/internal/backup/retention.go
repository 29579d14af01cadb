package backup

import (
	"context"
	"fmt"
	"time"

	"github.com/manykv/manykv/internal/wait"
)

// maxRetentionPause bounds how long files outlive their use. Each pass lists the whole directory.
const maxRetentionPause = 10 * time.Minute

// retain deletes old files until ctx ends.
func (f *follower) retain(ctx context.Context) error {
	for wait.For(ctx, min(max(f.KeepFor/10, establishedSegments*f.Interval), maxRetentionPause)) {
		if err := f.to.prune(ctx, f.stored.Load().Since); err != nil && ctx.Err() == nil {
			f.Note(fmt.Sprintf("cannot delete old files, and will try again: %v", err))
		}
	}
	return nil
}

// prune deletes the files of an archive that no moment from since on needs. A stored segment must have that Since
// already, so that no list offers a moment whose files are gone. Old files go first, so an interruption leaves no hole.
func (p *Place) prune(ctx context.Context, since Moment) error {
	if since == 0 {
		return nil
	}
	a, err := p.Archive(ctx)
	if err != nil {
		return err
	}
	bases, err := a.basesAt(ctx, since)
	if err != nil || len(bases) == 0 {
		return err
	}
	for _, name := range a.names {
		if number, _ := parseArchiveName(name); number < bases[0].Segment {
			if err := p.storage.remove(ctx, name); err != nil {
				return err
			}
		}
	}
	return nil
}
