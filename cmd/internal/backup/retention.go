package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"runtime"
	"slices"
	"syscall"
	"time"

	"github.com/manykv/manykv/cmd/internal/backup/s3"
)

// Retention has two steps. Each segment withdraws the moments that have expired, so that no restore
// of them begins. After a delay, an audit deletes the files that only those moments need, unless a
// restore holds them (hold.go). The delay protects readers that cannot write a hold, and lets the
// user correct a period that is too short. A full target can take no segment, so there the files go
// as soon as their moments expire (marker.go).
//
// The running delays are stored in the archive, so that neither a restart nor another period cuts
// them short. They count only the time for which a process runs, and so need no wall clock.

// maxDeletionDelay is long enough to restore hundreds of gigabytes, and adds little to a week's
// files.
const maxDeletionDelay = 6 * time.Hour

// delaySteps bounds the number of running delays. Files stay for up to one step longer than they must.
const delaySteps = 8

// Delay keeps the files of the moments that an archive has offered.
type Delay struct {
	From Moment        `json:"from"` // the earliest of those moments
	Left time.Duration `json:"left"`
}

func (o *FollowOptions) deletionDelay() time.Duration {
	limit := cmp.Or(o.maxDelay, maxDeletionDelay)
	return min(cmp.Or(o.KeepFor, limit), limit)
}

// expiry returns the moment before which all have expired, or 0. The latest moment never expires.
func (f *follower) expiry(latest Moment) Moment {
	if f.KeepFor == 0 {
		return 0
	}
	return max(0, min(f.clock.retentionTime()-Moment(f.KeepFor.Milliseconds()), latest))
}

// withdrawExpired sets which moments the open segment offers. The caller holds mu.
func (f *follower) withdrawExpired() {
	c, found := f.chain, f.found.Load()
	latest := found.latestIn(c)
	if latest == 0 {
		return
	}
	kept := c.keptFrom()
	if found.oldest > 0 {
		kept = min(kept, found.oldest) // a longer period brings back the moments whose files are left
		c.Since = max(c.Since, kept)
	}
	c.KeptFrom = max(kept, f.expiry(latest))
}

// advanceDelays counts the delays down, and notes what the newest stored segment offers.
func (f *follower) advanceDelays(stored *Chain) {
	f.mu.Lock()
	defer f.mu.Unlock()
	now := time.Now()
	offered := Delay{From: stored.keptFrom(), Left: f.deletionDelay()}
	f.chain.Delays = delaysAfter(f.chain.Delays, now.Sub(cmp.Or(f.delaysAt, now)), offered)
	f.delaysAt = now
}

// delaysAfter returns the delays after some time. The last one covers the moments that are still
// offered, so it starts to run only when another follows it.
func delaysAfter(delays []Delay, passed time.Duration, offered Delay) (running []Delay) {
	if len(delays) == 0 {
		return []Delay{offered}
	}
	last := delays[len(delays)-1]
	for _, d := range delays[:len(delays)-1] {
		if d.Left > passed {
			running = append(running, Delay{From: d.From, Left: d.Left - passed})
		}
	}
	withinStep := func(d Delay) bool { return (last.Left - d.Left).Abs() < last.Left/delaySteps }
	if last == offered || slices.ContainsFunc(running, withinStep) {
		return append(running, Delay{From: min(last.From, offered.From), Left: max(last.Left, offered.Left)})
	}
	return append(running, last, offered)
}

// withdrawnLongAgo returns a moment before which all are withdrawn, and their delays have ended.
func (f *follower) withdrawnLongAgo(stored *Chain) Moment {
	f.mu.Lock()
	defer f.mu.Unlock()
	limit := stored.keptFrom()
	for _, d := range f.chain.Delays {
		limit = min(limit, d.From)
	}
	return limit
}

// noteLongerDelay explains why a shorter period frees no space yet.
func (f *follower) noteLongerDelay(stored *Chain) {
	var longest time.Duration
	for _, d := range stored.Delays {
		longest = max(longest, d.Left)
	}
	if longest > f.deletionDelay() {
		f.Note(fmt.Sprintf("the archive had a longer retention period, so its files stay for another %v unless the target is full",
			longest.Round(time.Second)))
	}
}

// retain deletes the files that only expired moments need. Unless the target is full, those must
// also be before withdrawn.
func (u *auditor) retain(ctx context.Context, a *Archive, inv *inventory, withdrawn Moment) error {
	limit := u.expiry(latestOf(inv.periods))
	full := u.targetFull.Swap(false)
	if !full {
		limit = min(limit, withdrawn)
	}
	kept := inv.spanFrom(limit)
	if kept == nil {
		return nil
	}
	n := slices.IndexFunc(a.names, func(name string) bool {
		number, _ := parseArchiveName(name)
		return number >= kept.bases[0].Segment
	})
	if n <= 0 {
		return nil
	}
	// If one is unreadable, it becomes a suspect, and the next audit keeps older files instead.
	if readable, err := a.probeBases(ctx, kept.bases); !readable {
		return err
	}
	if err := a.verifyOnce(ctx, kept.bases[0]); err != nil {
		return a.noteDamage(kept.bases[0].Name, err)
	}
	if full {
		if err := u.to.removeMarker(ctx, kept.bases[0]); err != nil {
			return err
		}
	}
	deleted, err := u.deleteUnlessHeld(ctx, a.names[:n])
	if deleted > 0 {
		u.Note(fmt.Sprintf("deleted the files from %s to %s (%d in all), which no moment from %s on needs",
			u.to.path(a.names[0]), a.names[deleted-1], deleted, limit))
	}
	if deleted == n {
		found := *u.found.Load()
		found.oldest = kept.bases[0].Ready
		u.found.Store(&found)
	}
	return err
}

// deleteUnlessHeld deletes files from old to new, so that an interruption leaves no hole. It stops
// at the first that a restore holds.
func (u *auditor) deleteUnlessHeld(ctx context.Context, names []string) (deleted int, err error) {
	var held uint64
	for i, name := range names {
		number, isSegment := parseArchiveName(name)
		if i == 0 || !isSegment { // every restore begins at a base
			if held, err = u.firstHeld(ctx); err != nil {
				return i, err
			}
		}
		if number >= held {
			u.Note(fmt.Sprintf("keeping %s and later files for a running restore", u.to.path(name)))
			return i, nil
		}
		if err := u.to.storage.remove(ctx, name); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return i, err
		}
	}
	return len(names), nil
}

// noteIfFull tells the next audit if a write has failed for lack of space.
func (f *follower) noteIfFull(err error) {
	if isFull(err) {
		f.targetFull.Store(true)
	}
}

// quotaCodes are the error codes with which Ceph, MinIO and NooBaa refuse a write that exceeds a
// quota. Their statuses, 400 and 403, also stand for expired credentials and much else.
var quotaCodes = []string{"QuotaExceeded", "XMinioAdminBucketQuotaExceeded", "ObjectQuotaExceeded"}

// windowsDiskFull is ERROR_DISK_FULL, which does not match ENOSPC.
const windowsDiskFull = syscall.Errno(112)

func isFull(err error) bool {
	if refused, ok := errors.AsType[*s3.Error](err); ok {
		return refused.Status == http.StatusInsufficientStorage || slices.Contains(quotaCodes, refused.Code)
	}
	if runtime.GOOS == "windows" && errors.Is(err, windowsDiskFull) {
		return true
	}
	return errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT)
}
