package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/manykv/manykv/internal/wait"
)

// In an audit, the backup process takes the inventory of its own archive. The result decides which
// age it reports, whether it writes a full base to replace lost files, and what retention deletes.

const (
	// Audits are minAuditIntervals apart, and one more interval for each page that S3 needs to list
	// the archive. So they cost less than one listing request for each segment, until the pause
	// reaches maxAuditPause.
	minAuditIntervals = 5
	namesPerPage      = 1000
	maxAuditPause     = time.Hour
	// recheckedSegments are read by the next audit too, because a server without conditional writes
	// may still let a slow upload replace them.
	recheckedSegments = 2
)

// findings is the result of an audit.
type findings struct {
	oldest   Moment // the oldest moment whose files exist, even if it has expired, or 0
	latest   Moment // the latest moment that could be restored, or 0
	lost     uint64 // the highest number of a lost file, or 0
	repaired Moment // when the first full base after that file was ready, or 0
}

func findingsOf(inv *inventory) *findings {
	found := &findings{latest: latestOf(inv.periods), lost: inv.lastLoss().number}
	if len(inv.spans) > 0 {
		found.oldest = inv.spans[0].from
	}
	if i := slices.IndexFunc(inv.spans, func(s span) bool { return s.bases[0].Segment > found.lost }); i >= 0 {
		found.repaired = inv.spans[i].from
	}
	return found
}

// intactFrom returns the moment from which no loss affects a chain, unless that needs a base.
func (found *findings) intactFrom(c *Chain) Moment {
	if found.lost == 0 {
		return 0
	}
	return cmp.Or(found.repaired, c.Bases[0].Ready)
}

// needsBase reports whether a file has been lost since the newest full base of a chain began.
func (found *findings) needsBase(c *Chain) bool {
	return found != nil && len(c.Bases) > 0 && c.Bases[0].Segment <= found.lost
}

// latestIn returns the latest moment that can be restored once a chain is stored, or 0. It is that
// of the audit, unless the files that were written since have added later ones.
func (found *findings) latestIn(c *Chain) Moment {
	if found == nil {
		return 0
	}
	at := latestOf(c.periods())
	if at == 0 || found.needsBase(c) || at < found.intactFrom(c) {
		return found.latest
	}
	return at
}

// latest returns the latest moment that the archive can restore, or the zero time.
func (f *follower) latest() time.Time {
	at := f.found.Load().latestIn(f.stored.Load())
	if at == 0 {
		return time.Time{}
	}
	return at.Time()
}

// auditor is the state of the goroutine that audits.
type auditor struct {
	*follower
	files    int                  // the number of files in the last listing
	outlines map[uint64]*outline  // the checked segments before bases, which need not be read again
	verified map[string]error     // the result for each base that has been read whole
	holds    map[string]time.Time // the time at which each hold was first seen
}

// auditRegularly audits the archive until ctx ends.
func (f *follower) auditRegularly(ctx context.Context) error {
	u := &auditor{follower: f}
	for {
		if err := u.audit(ctx); err != nil && ctx.Err() == nil {
			f.Note(fmt.Sprintf("cannot check the files in %s, and will try again: %v", f.to.text, err))
		}
		if !wait.For(ctx, min(f.Interval*time.Duration(minAuditIntervals+u.files/namesPerPage), maxAuditPause)) {
			return nil
		}
	}
}

func (u *auditor) audit(ctx context.Context) error {
	stored := u.stored.Load()
	deletable := u.withdrawnLongAgo(stored)
	if stored.Number == 0 {
		u.found.Store(&findings{})
		return nil
	}
	a, err := u.to.listArchive(ctx)
	if err != nil {
		return err
	}
	u.files = len(a.names)
	if i, listed := slices.BinarySearch(a.segments, stored.Number); !listed { // a lost end leaves no hole
		a.segments = slices.Insert(a.segments, i, stored.Number)
	}
	maps.Copy(a.outlines, u.outlines)
	maps.Copy(a.verified, u.verified)
	inv, err := a.inventory(ctx)
	if errors.Is(err, ErrDamaged) {
		u.publish(&findings{lost: stored.Number}, err)
		return nil
	}
	if err != nil {
		return err
	}
	u.publish(findingsOf(inv), inv.lastLoss().err)
	if err := u.retain(ctx, a, inv, deletable); err != nil && ctx.Err() == nil {
		u.Note(fmt.Sprintf("cannot delete old files, and will try again: %v", err))
	}
	u.remember(a, inv)
	return nil
}

// publish makes findings take effect, and reports a new loss.
func (u *auditor) publish(found *findings, loss error) {
	before := u.found.Swap(found)
	if found.lost == 0 || before != nil && before.lost == found.lost {
		return
	}
	if found.needsBase(u.stored.Load()) {
		u.Note(fmt.Sprintf("%v; a new full backup is needed", loss))
	} else {
		u.Note(fmt.Sprintf("%v; --list shows which moments are left", loss))
	}
}

// remember saves later inventories from reading the same files again.
func (u *auditor) remember(a *Archive, inv *inventory) {
	checked := max(inv.newest.Chain.Number, recheckedSegments) - recheckedSegments
	suspects := a.suspects(inv)
	u.verified = a.verified
	maps.DeleteFunc(u.verified, func(name string, _ error) bool { return !a.lists(name) })
	u.outlines = make(map[uint64]*outline)
	for _, number := range a.beforeBases() {
		if o := a.outlines[number]; o != nil && number < checked {
			u.outlines[number] = o
		}
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	u.chain.Checked, u.chain.Suspects = checked, suspects
}
