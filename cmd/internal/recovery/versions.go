package recovery

import (
	"cmp"
	"errors"
	"fmt"

	"github.com/manykv/manykv/fsm"
	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/internal/numbering"
	"github.com/manykv/manykv/kv"
)

// A version follows from the index of a log entry. If a survivor's last entries were not committed, the lost majority may
// have committed others at the same indexes. A client that read such a value has a version that would match a
// value it has never seen. So the values of these entries get new versions. That includes complete
// shards, because the directories may be snapshots of a cluster that kept running.
//
// This happens after the entries are applied with their own indexes, because later swaps among them expect those.

const (
	// renewedKeys and renewedBytes limit the pairs that one entry rewrites. The store applies an entry in one batch.
	renewedKeys  = 1000
	renewedBytes = 4 << 20
)

// renewVersions gives new versions to the values of a shard whose entries are not known to be committed. The
// versions are halfway between those of the lost cluster and those of the new one.
func (b *builder) renewVersions(s *Shard, data *fsm.Data) (err error) {
	if s.Committed.Index >= s.Last.Index {
		return nil
	}
	scan, err := data.Scan()
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, scan.Close()) }()
	index := b.base.Index - numbering.Leap/2
	for at := fsm.Place(""); ; index++ {
		var command []byte
		if command, at, err = nextRenewal(data, scan, at, s.Committed.Index); err != nil {
			return err
		}
		if err := data.Apply([]fsm.Entry{{Index: index, Term: b.base.Term, Command: command}})[0].Err; err != nil {
			return fmt.Errorf("renew the versions of shard %d: %w", s.Shard, err)
		}
		if at == "" {
			return nil
		}
	}
}

// nextRenewal returns a command that rewrites the next pairs with versions above committed, or nil if there are
// none. The pairs keep their values and expiries. next is "" at the end of the scan.
func nextRenewal(data *fsm.Data, scan *fsm.Scan, at fsm.Place, committed uint64) (command []byte, next fsm.Place, err error) {
	var changes []kv.Change
	bucket, bytes := uint64(0), 0
	next, err = scan.From(at, func(in uint64, key []byte, p fsm.Pair) bool {
		if numbering.Index(in, p.Version) <= committed {
			return true
		}
		if len(changes) > 0 && (in != bucket || len(changes) == renewedKeys || bytes >= renewedBytes) {
			return false
		}
		changes = append(changes, kv.Change{Key: string(key), Do: kv.ChangeTTL, TTL: kv.KeepTTL})
		bucket, bytes = in, bytes+len(key)+len(p.Value)
		return true
	})
	if err != nil || len(changes) == 0 {
		return nil, next, err
	}
	handle := cmp.Or(data.Fences()[bucket].Handle, bucket) // the shard may refuse the plain ID
	return codec.AppendChange(nil, codec.Origin{}, handle, changes), next, nil
}
