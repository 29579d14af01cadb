package replica

import (
	"cmp"
	"fmt"

	"github.com/manykv/manykv/kv"
)

// maxSessionBytes is the size of a shard's session rows up to which one entry may write them all.
const maxSessionBytes = 16 << 20

// checkSessions returns an error if the shard's sessions are too large for an entry that writes many of them.
// That takes thousands of clients that stopped with their calls open, or about 300,000 short-lived ones,
// and ends when their sessions expire.
func (r *Replica) checkSessions() error {
	limit := cmp.Or(r.cfg.maxSessionBytes, maxSessionBytes)
	if r.data == nil || r.data.SessionBytes() <= limit {
		return nil
	}
	return fmt.Errorf("%w: the sessions of shard %d have %d bytes, an entry writes at most %d", kv.ErrBusy, r.shard, r.data.SessionBytes(), limit)
}
