package wasi

import (
	"context"
	"fmt"

	"github.com/manykv/manykv/kv"
)

var (
	errNoWatcher     = fmt.Errorf("%w: the guest exports no wasi:keyvalue/watcher", kv.ErrInvalid)
	errMissedChanges = fmt.Errorf("%w: the watch has missed changes, or the bucket was replaced, and the guest cannot be told which keys are gone", kv.ErrConflict)
)

// Watches reports whether NewWatcher and Instance.Tell can be used: the guest exports wasi:keyvalue/watcher.
func (g *Guest) Watches() bool {
	return g.entry.onSet != "" && g.entry.onDelete != ""
}

// Watcher passes any number of changes to a guest that exports wasi:keyvalue/watcher. It may be used by one goroutine
// at a time. After an error it can only be closed.
//
// Each change gives the guest a handle. Languages such as JavaScript leave handles to a garbage collector, which may
// never drop them. So when an instance has used half of a limit on handles, the Watcher replaces it before the next
// change, and the guest's variables start afresh. A guest that drops its handles keeps its instance.
type Watcher struct {
	process Process
	in      *Instance
}

// NewWatcher returns a Watcher, which must be closed.
func (g *Guest) NewWatcher(ctx context.Context, p Process) (*Watcher, error) {
	if !g.Watches() {
		return nil, errNoWatcher
	}
	in, err := g.Instantiate(ctx, p)
	if err != nil {
		return nil, err
	}
	return &Watcher{process: p, in: in}, nil
}

// Tell passes a change to the guest, like Instance.Tell.
func (w *Watcher) Tell(ctx context.Context, identifier string, e *kv.Event) error {
	if old := w.in; old.needsRenewal() {
		in, err := old.guest.Instantiate(ctx, w.process)
		if err != nil {
			return err
		}
		w.in = in
		if err := old.Close(ctx); err != nil {
			return err
		}
	}
	return w.in.Tell(ctx, identifier, e)
}

// Close frees the current instance.
func (w *Watcher) Close(ctx context.Context) error { return w.in.Close(ctx) }

// needsRenewal reports whether a working instance has used half of a limit on handles. That leaves the other half for
// a single change.
func (in *Instance) needsRenewal() bool {
	if in.broken.Load() || in.closed.Load() {
		return false
	}
	return in.handles.halfFull() || in.system != nil && in.system.HalfFull()
}

// Tell calls the guest's on-set or on-delete for a change in the bucket that an identifier opens. It fails when
// the guest has too many open handles; a [Watcher] avoids that.
//
// The interface has no reset, so a guest would never learn of the keys that were deleted meanwhile. Tell therefore
// returns kv.ErrConflict for a kv.EventReset that is not Initial: discard what the guest has derived from the bucket,
// and start a new watch with the existing pairs. Tell ignores the initial reset and kv.EventReady.
func (in *Instance) Tell(ctx context.Context, identifier string, e *kv.Event) error {
	function := in.guest.entry.onSet
	switch e.Kind {
	case kv.EventSet:
	case kv.EventDelete:
		function = in.guest.entry.onDelete
	case kv.EventReset:
		if !e.Initial {
			return errMissedChanges
		}
		return nil
	default:
		return nil
	}
	if !in.guest.Watches() {
		return errNoWatcher
	}
	if err := in.initialize(ctx); err != nil {
		return err
	}
	grant, err := in.policy(ctx, identifier)
	if err != nil {
		return fmt.Errorf("bucket %q of the guest: %w", identifier, err)
	}
	args := make([]uint64, 0, 5)
	for _, b := range [][]byte{[]byte(e.Key), e.Value} {
		at, err := in.copyIn(ctx, b)
		if err != nil {
			return err
		}
		args = append(args, uint64(at), uint64(len(b)))
		if e.Kind == kv.EventDelete {
			break
		}
	}
	bucket := in.handles.put(resource{kind: resourceBucket, grant: grant}) // the guest drops it
	if bucket == 0 {
		return fmt.Errorf("%w: the guest has too many open handles, at most %d are allowed", kv.ErrTooLarge, maxHandles)
	}
	return in.callExport(ctx, function, nil, append([]uint64{uint64(bucket)}, args...)...)
}

// copyIn copies bytes into memory that the guest allocates and owns.
func (in *Instance) copyIn(ctx context.Context, b []byte) (at uint32, err error) {
	f := in.module.ExportedFunction(reallocName)
	if f == nil {
		return 0, fmt.Errorf("%w: the guest exports no %s", kv.ErrInvalid, reallocName)
	}
	if err := in.guest.checkRealloc(); err != nil {
		return 0, fmt.Errorf("%w: %w", kv.ErrInvalid, err)
	}
	in.call.phase = allocating
	results, err := in.run(ctx, f, 0, 0, 1, uint64(len(b)))
	in.call.phase = outside
	if err != nil {
		return 0, err
	}
	at = uint32(results[0])
	if err := in.acquire(); err != nil {
		return 0, err
	}
	defer in.release()
	if !in.memory.Write(at, b) {
		in.broken.Store(true)
		return 0, &Trap{reallocName, fmt.Errorf("%d bytes at %#x are outside the memory", len(b), at)}
	}
	return at, nil
}
