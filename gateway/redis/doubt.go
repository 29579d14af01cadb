package redis

import (
	"errors"
	"slices"

	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// A write with an unknown outcome may still be applied. So the writes that must follow it are refused, unless the
// client has sent them after it received the error.

const errAfterUnknown = replyError("TRYAGAIN an earlier write of this pipeline may still be applied, and this command must not overtake it; nothing was changed")

// noteDoubt records the tags of a write's keys if its outcome is unknown. Call drain before replying.
func (c *conn) noteDoubt(err error, bucket uint64, keys []string) {
	if !errors.Is(err, kv.ErrUnknown) {
		return
	}
	if c.drained = false; c.doubted == nil {
		c.doubted = make(map[string]bool)
	}
	for _, key := range keys {
		c.doubted[sharding.TagOf(bucket, key)] = true
	}
}

// drain receives all commands that the client has sent while a write of unknown outcome was waiting.
func (c *conn) drain() {
	if c.doubted != nil && !c.drained {
		c.drained = c.gather(c.in.maxBytes, func() bool { return true })
	}
}

// overtakes reports whether an operation could take effect before a write that it must follow.
func (p *pipeline) overtakes(o *operation) bool {
	if p.c.doubted == nil || o.effect == 0 {
		return false
	}
	return p.c.s.cfg.FullOrder || o.effect&deletes != 0 ||
		slices.ContainsFunc(o.keys, func(key string) bool { return p.c.doubted[sharding.TagOf(p.bucket, key)] })
}
