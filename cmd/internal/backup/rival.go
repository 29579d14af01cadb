package backup

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/manykv/manykv/internal/wait"
	"github.com/manykv/manykv/kv"
)

// Two backup processes in one directory collide at the name of a segment. The one that began to write
// later was probably started by mistake, so it exits. The older one continues after its rival's
// segments, however often a service manager restarts that rival.
//
// But each time, the older process loses the base that it is writing. So a new process lets the
// previous writer go first, and usually exits without having written anything.

// maxUploadWait is how long a new process allows for the upload of another one's segment. It is short,
// because it also delays the first segment after a crash.
const maxUploadWait = 3 * time.Second

// ErrTwoFollowers means that another process writes to the same archive.
var ErrTwoFollowers = errors.New("another backup process is writing to the directory")

// newerRivalError is an ErrTwoFollowers after which this process continues.
type newerRivalError struct{ error }

func (e newerRivalError) Unwrap() error { return e.error }

// turn returns the usual limit for the time from the end of one segment until the next is stored.
func (o *FollowOptions) turn() time.Duration { return o.Interval + min(o.Interval, maxUploadWait) }

// giveWay waits until the previous writer's next segment is overdue, or the open one is due. The
// cluster is being read meanwhile, so this causes no gap.
func (f *follower) giveWay(ctx context.Context) {
	left := f.stored.Load().NextDue.Time().Sub(f.clock.now().Time())
	select {
	case <-time.After(min(left, f.turn())):
	case <-f.due:
		f.due.Raise()
	case <-ctx.Done():
	}
}

// whoWrote examines a segment whose write has failed. It returns nil if the write has succeeded after all.
func (f *follower) whoWrote(ctx context.Context, own *Chain, failure error) error {
	name := segmentName(own.Number)
	there, err := f.to.peek(ctx, name)
	if err != nil {
		return failure
	}
	collision := fmt.Errorf("%w: it has written %s", ErrTwoFollowers, f.to.path(name))
	switch {
	case there.Chain == nil:
	case there.Chain.ID == own.ID:
		return nil
	case there.Chain.WriterSince > own.WriterSince:
		return newerRivalError{collision}
	}
	return collision
}

// overtake resumes after a rival's segments. Unlike a start, it waits for outages to end.
func (f *follower) overtake(ctx context.Context) error {
	permanent := []error{ErrOtherCluster, ErrNeedsEncryption, ErrDamaged, kv.ErrAccessDenied}
	var pauses wait.Backoff
	for first := true; ; first = false {
		err := f.resume(ctx)
		if err == nil {
			f.due.Raise() // before the rival writes again
			return nil
		}
		if slices.ContainsFunc(permanent, func(e error) bool { return errors.Is(err, e) }) || !wait.For(ctx, pauses.Next(firstPause, DefaultInterval)) {
			return err
		}
		if first {
			f.Note(fmt.Sprintf("cannot continue the archive, and will keep trying: %v", err))
		}
	}
}

// newestAfter returns the manifest of the newest segment, given that of the last listed one. Listing a
// large archive takes longer than a rival needs for its next segment.
func (a *Archive) newestAfter(ctx context.Context, m *Manifest) *Manifest {
	for {
		next, err := a.peek(ctx, m.Chain.Number+1)
		if err != nil {
			return m
		}
		m = next
	}
}
