package wasi

import (
	"context"
	"fmt"
	"regexp"

	"github.com/manykv/manykv/kv"
)

// The functions of wasi:keyvalue/watcher that a guest exports.
var (
	watcherOnSet    = regexp.MustCompile(`^wasi:keyvalue/watcher@0\.2\.0-draft2?#on-set$`)
	watcherOnDelete = regexp.MustCompile(`^wasi:keyvalue/watcher@0\.2\.0-draft2?#on-delete$`)
)

// Watches reports whether Instance.Tell can be used: the guest exports wasi:keyvalue/watcher.
func (g *Guest) Watches() bool {
	return g.exported(watcherOnSet) != "" && g.exported(watcherOnDelete) != ""
}

// Tell calls the guest's on-set or on-delete for a change in the bucket that an identifier opens. It ignores events
// without a key (kv.EventReset, kv.EventReady), which the interface does not have.
func (in *Instance) Tell(ctx context.Context, identifier string, e *kv.Event) error {
	function := watcherOnSet
	switch e.Kind {
	case kv.EventSet:
	case kv.EventDelete:
		function = watcherOnDelete
	default:
		return nil
	}
	if !in.guest.Watches() {
		return fmt.Errorf("%w: the guest exports no wasi:keyvalue/watcher", kv.ErrInvalid)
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
	_, err = in.run(ctx, in.module.ExportedFunction(in.guest.exported(function)), append([]uint64{uint64(bucket)}, args...)...)
	return err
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
