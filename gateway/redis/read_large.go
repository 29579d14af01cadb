package redis

import (
	"errors"

	"github.com/manykv/manykv/coordinator"
	"github.com/manykv/manykv/internal/resp"
	"github.com/manykv/manykv/kv"
)

const errChangedMeanwhile = resp.Error("TRYAGAIN a key has changed while values were read that are too large to read at once")

// readLarge finishes a read whose values don't fit into memory at once. It returns false if the connection is broken.
func (s *step) readLarge(o *operation, err error) bool {
	if o.role != plainCommand || o.calls[0].cmd.name != "mget" || !errors.Is(err, kv.ErrTooLarge) {
		o.finish(err)
		return true
	}
	s.reply()
	s.release(o)
	versions, err := s.versionsOf(o)
	if err != nil {
		o.finish(err)
		return true
	}
	out, limit := &s.c.out, len(o.keys)/2
	var r *round
	defer func() { r.end() }()
	for keys := o.keys; len(keys) > 0 && s.c.broken == nil; {
		r.end()
		some := keys[:min(max(limit, 1), len(keys))]
		r = newRound(len(some))
		r.add(some...)
		pairs := r.pairs
		err := s.fetch(r, coordinator.WithValue)
		if errors.Is(err, kv.ErrTooLarge) && len(pairs) > 1 {
			limit = len(pairs) / 2
			continue
		}
		if err == nil {
			err = readError(pairs)
		}
		for i := 0; i < len(pairs) && versions != nil && err == nil; i++ {
			if pairs[i].State.Version != versions[len(o.keys)-len(keys)+i] {
				err = errChangedMeanwhile
			}
		}
		switch begun := len(keys) < len(o.keys); {
		case err != nil && begun: // clients would take an error in the middle of an array for a value
			s.c.broken = err
			return false
		case err != nil:
			o.finish(err)
			return true
		case !begun:
			out.Array(len(o.keys))
		}
		out.Spill = s.c.spiller
		for i := range pairs {
			pairs[i].AnswerString(out)
			o.calls[0].sizes[len(o.keys)-len(keys)+i] = len(pairs[i].State.Value)
		}
		out.Spill, keys = nil, keys[len(pairs):]
	}
	o.finish(nil)
	return s.c.broken == nil
}

// versionsOf returns the versions that the pairs of a large read must keep for it to be atomic; nil if it need not be.
func (s *step) versionsOf(o *operation) ([]uint64, error) {
	if o.spans && s.c.s.cfg.Batches {
		return nil, nil
	}
	if o.spans {
		return nil, s.refuseSlots(o)
	}
	if len(o.keys) > s.c.s.cfg.Limits.BatchKeys { // the versions would not be of one moment
		return nil, errReadTooLarge
	}
	ctx, cancel := s.c.context()
	defer cancel()
	return s.c.s.cfg.Store.State.Versions(ctx, s.bucket, o.keys)
}
