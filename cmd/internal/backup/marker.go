package backup

import (
	"context"
	"errors"
	"io/fs"
	"strings"
)

// On a full target, retention deletes files whose moments the newest segment still offers. Readers
// must not take that for a loss, but there is no room for a file that tells them. So each base is
// written with an empty file, its marker. Retention removes the marker of the oldest base that it
// keeps, and only then the files before it.
//
// A lifecycle rule deletes the oldest files first. It leaves the marker of a later base in place,
// and so is reported as damage.

const markerSuffix = ".marker"

func markerName(b Base) string { return strings.TrimSuffix(b.Name, ".base") + markerSuffix }

func (p *Place) removeMarker(ctx context.Context, b Base) error {
	if err := p.storage.remove(ctx, markerName(b)); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

func (a *Archive) markerWasRemoved(b Base) bool { return b.Marked && !a.lists(markerName(b)) }
