package redis

import (
	"context"
	"errors"
	"slices"

	"github.com/manykv/manykv/coordinator/names"
	"github.com/manykv/manykv/internal/bucketid"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// A database rebinds the name of its bucket, which may be created, replaced, renamed or deleted at any time. Each
// attempt at a command uses one handle. If that is refused and nothing was changed, the whole command runs again.
// Repeating only the refused call of the store would be simpler, but could commit to the new contents what was computed
// from the old.

// successor returns what a database uses instead of a refused handle.
func (s *Server) successor(ctx context.Context, db int, refused uint64) (uint64, error) {
	if isMissing(refused) {
		return s.bucket(ctx, db)
	}
	name := s.cfg.Databases[db]
	next, err := s.names.Follow(ctx, kv.Linearizable, name, refused)
	if known, _ := s.names.Known(name); errors.Is(err, kv.ErrNoSuchStore) && known != refused {
		return missingBucket | uint64(db), nil
	}
	return next, err
}

// inBucket runs a command that is not part of a pipeline, and runs it again while its handle is refused.
func (s *Server) inBucket(ctx context.Context, db int, run func(bucket uint64) error) error {
	bucket, err := s.bucket(ctx, db)
	for err == nil {
		if err := run(bucket); !names.Refused(err) {
			return err
		}
		bucket, err = s.successor(ctx, db, bucket)
	}
	return err
}

// rebinding makes a command that uses the selected database. run must not reply before its last call of the store.
func rebinding(run func(c *conn, bucket uint64, args [][]byte) error) func(c *conn, args [][]byte) error {
	return func(c *conn, args [][]byte) error {
		return c.s.inBucket(c.ctx, c.db, func(bucket uint64) error { return run(c, bucket, args) })
	}
}

// isRefused reports whether an operation waits for another handle.
func isRefused(o *operation) bool { return !o.done && o.err != nil }

// rebind moves the remaining operations to the successor of a refused handle. No step has begun since the
// refusal, so a new plan keeps their order.
func (p *pipeline) rebind() error {
	next, err := p.c.s.successor(p.c.ctx, p.c.db, p.bucket)
	if err != nil {
		return err
	}
	for i := p.replied; i < len(p.ops); i++ {
		switch o := &p.ops[i]; {
		case o.role == assembly:
			p.rebindDivided(i, next)
		case o.done:
		case slices.ContainsFunc(o.watched, func(w watchedKey) bool { return w.replacedBy(next) }):
			o.finish(errWatched)
		default:
			o.err = nil
		}
	}
	p.bucket = next
	return nil
}

// replacedBy reports whether the key was watched in other contents, so that its version proves nothing.
func (w watchedKey) replacedBy(bucket uint64) bool {
	return !isMissing(w.bucket) && bucketid.Stable(w.bucket) != bucketid.Stable(bucket)
}

// rebindDivided keeps the parts of a transaction in the same contents, given the index of its assembly. If only
// some are done, either these run again or the others fail.
func (p *pipeline) rebindDivided(at int, next uint64) {
	first := at - len(p.ops[at].divided.parts)
	parts := p.ops[first:at]
	done, written := 0, false
	for i := range parts {
		if parts[i].done {
			done++
			written = written || parts[i].writes
		}
	}
	switch {
	case done == 0 || done == len(parts):
	case !written && !p.isOvertaken(at):
		for i := range parts {
			p.release(&parts[i])
			parts[i].done, parts[i].err = false, nil
		}
		p.replied = min(p.replied, first) // parts send no replies of their own
	case isMissing(p.bucket): // there were no earlier contents, and the transaction may have created the bucket itself
	default:
		for i := range parts {
			if !parts[i].done {
				parts[i].finish(names.Interruption(p.bucket, next))
			}
		}
	}
}

// isOvertaken reports whether an operation is done that must follow the reads of a divided transaction.
func (p *pipeline) isOvertaken(at int) bool {
	d := p.ops[at].divided
	shared := func(key string) bool { return d.byTag[sharding.TagOf(d.bucket, key)] != nil }
	for i := at + 1; i < len(p.ops); i++ {
		if o := &p.ops[i]; o.done && len(o.keys) > 0 && (!o.writes || slices.ContainsFunc(o.keys, shared)) {
			return true
		}
	}
	return false
}
