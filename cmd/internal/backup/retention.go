package backup

import (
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
// as soon as their moments expire.

// maxDeletionDelay is long enough to restore hundreds of gigabytes, and adds little to a week's
// files.
const maxDeletionDelay = 6 * time.Hour

// withdrawal records that the archive offered no moment before keptFrom at some time.
type withdrawal struct {
	seen     time.Time
	keptFrom Moment
}

func (o *FollowOptions) deletionDelay() time.Duration { return min(o.KeepFor, maxDeletionDelay) }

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

// withdrawnLongAgo notes what the stored segment offers, and returns a moment before which none has
// been offered within the deletion delay.
func (u *auditor) withdrawnLongAgo(stored *Chain) Moment {
	delay := u.deletionDelay()
	if u.expiries == nil { // presumably, the previous process has withdrawn moments as time passed
		u.expiries = []withdrawal{{keptFrom: stored.keptFrom() - Moment(delay.Milliseconds())}}
	}
	u.expiries = append(u.expiries, withdrawal{seen: time.Now(), keptFrom: stored.keptFrom()})
	for len(u.expiries) > 1 && time.Since(u.expiries[1].seen) >= delay {
		u.expiries = u.expiries[1:]
	}
	return min(u.expiries[0].keptFrom, stored.keptFrom())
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
	deleted, err := u.deleteUnlessHeld(ctx, a.names[:n])
	if deleted > 0 {
		u.deleted, _ = parseArchiveName(a.names[deleted-1])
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
