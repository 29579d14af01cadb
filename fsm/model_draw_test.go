package fsm

import (
	"fmt"
	"math"
	"time"

	"pgregory.net/rapid"

	"github.com/manykv/manykv/fsm/internal/apply"
	"github.com/manykv/manykv/fsm/internal/layout"
	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/kv"
)

// draw appends an entry to the log.
func (r *replica) draw(t *rapid.T) {
	last := r.upTo(math.MaxUint64).position
	e := Entry{
		Index: last.Index + rapid.Uint64Range(1, 3).Draw(t, "gap"), // raft keeps some entries to itself
		Term:  last.Term + rapid.Uint64Range(0, 1).Draw(t, "terms"),
	}
	now := r.upTo(e.Index)
	steps := []uint64{0, 0, 0, 0, 1, 2, 100, 1000, 5000, apply.SessionTTL / 2, apply.SessionTTL - 1, apply.SessionTTL}
	if rapid.Bool().Draw(t, "tells a time") {
		e.Time = max(now.time, 1) + rapid.SampledFrom(steps).Draw(t, "passed") - 1
	}
	switch how := rapid.IntRange(0, 9).Draw(t, "how"); {
	case how < 2 && len(r.log) > 0:
		e.Command = rapid.SampledFrom(r.log).Draw(t, "sent again").Command
	case how < 5:
		e.Command = r.drawBundle(t, now)
	default:
		e.Command = r.drawCommand(t, now)
	}
	r.log = append(r.log, e)
}

func (r *replica) drawBundle(t *rapid.T, now expected) []byte {
	var commands [][]byte
	for range rapid.IntRange(1, 6).Draw(t, "commands") {
		c := r.drawCommand(t, now)
		if codec.BundlesAcrossClients(append(commands, c)[0], c) {
			commands = append(commands, c)
		}
	}
	return codec.AppendBundle(nil, commands)
}

func (r *replica) drawCommand(t *rapid.T, now expected) []byte {
	o := drawOrigin(t, now)
	keys := rapid.SliceOfN(rapid.SampledFrom(modelKeys), 0, 4).Draw(t, "keys")
	bucket := rapid.SampledFrom(modelBuckets).Draw(t, "bucket")
	pairs := make([]kv.Pair, len(keys))
	for i, k := range keys {
		pairs[i] = kv.Pair{Key: k, Value: fmt.Appendf(nil, "%d", 10*i)}
	}
	pair := kv.Pair{
		Key:   rapid.SampledFrom(modelKeys).Draw(t, "key"),
		Value: rapid.SliceOfN(rapid.Byte(), 0, 3).Draw(t, "value"),
	}
	version := now.at(pairName(bucket, pair.Key)).version
	if rapid.IntRange(0, 3).Draw(t, "stale") == 0 {
		version++
	}
	offset := rapid.Uint64Range(0, 3).Draw(t, "offset")
	if s := now.sessions[o.Client]; s != nil && s.calls[o.Seq] != nil && rapid.IntRange(0, 5).Draw(t, "misplaced") > 0 {
		c := s.calls[o.Seq]
		offset = uint64(len(c.aside))
		if offset > 0 {
			bucket, pair.Key = c.bucket, c.key
		}
	}
	ttl := rapid.SampledFrom([]time.Duration{0, 1, 2, 1000, 5000, time.Duration(apply.SessionTTL) / 3}).Draw(t, "ttl") * time.Millisecond
	switch rapid.SampledFrom(modelCommands).Draw(t, "command") {
	case "set for":
		return codec.AppendSetFor(nil, o, bucket, ttl, pairs)
	case "many":
		return drawUpdateMany(t, now, o, bucket, pairs, ttl)
	case "change":
		return codec.AppendChange(nil, o, bucket, drawChanges(t, now, bucket, pairs, ttl))
	case "last for":
		kept := rapid.SampledFrom([]time.Duration{ttl, kv.KeepTTL}).Draw(t, "ttl of a last")
		return codec.AppendLastFor(nil, o, bucket, offset, rapid.Bool().Draw(t, "swaps"), version, kept, pair)
	case "sweep":
		return codec.AppendSweep(nil, rapid.Uint32Range(0, 3).Draw(t, "rows"))
	case "expire":
		var rows []layout.ExpiryRow
		for _, key := range keys {
			rows = append(rows, layout.ExpiryRow{Bucket: bucket, Key: []byte(key), Due: now.time})
		}
		return apply.AppendExpire(nil, rows)
	case "set":
		return codec.AppendSet(nil, o, bucket, pairs)
	case "delete":
		return codec.AppendDelete(nil, o, bucket, keys)
	case "cancel":
		return codec.AppendCancel(nil, o, bucket, keys)
	case "increment":
		return codec.AppendIncrement(nil, o, bucket, pair.Key, rapid.SampledFrom([]int64{1, 2, -3, math.MaxInt64}).Draw(t, "delta"))
	case "swap":
		return codec.AppendSwap(nil, o, bucket, version, pair)
	case "piece":
		return codec.AppendPiece(nil, o, bucket, offset, pair)
	case "last":
		return codec.AppendLast(nil, o, bucket, offset, rapid.Bool().Draw(t, "swaps"), version, pair)
	case "drop":
		return codec.AppendDrop(nil, rapid.SampledFrom(modelBuckets[1:]).Draw(t, "dropped"))
	case "lead":
		return codec.AppendLead(nil, r.owned.First, r.owned.Last)
	case "configuration":
		return nil
	case "cut":
		return append(codec.AppendSet(nil, o, bucket, pairs), 1)
	default:
		junk := rapid.SliceOfN(rapid.Byte(), 1, 12).Draw(t, "junk")
		junk[0] = codec.CommandVersion - 1 // junk that happens to be a command is FuzzApply's
		return junk
	}
}

func drawChanges(t *rapid.T, now expected, bucket uint64, pairs []kv.Pair, ttl time.Duration) []kv.Change {
	changes := make([]kv.Change, len(pairs))
	for i, p := range pairs {
		c := kv.Change{Key: p.Key, Value: p.Value, TTL: ttl, Do: rapid.SampledFrom([]kv.ChangeKind{
			kv.ChangeNothing, kv.ChangeSet, kv.ChangeSet, kv.ChangeDelete, kv.ChangeTTL, kv.ChangeTTL,
		}).Draw(t, "do")}
		if c.Do == kv.ChangeSet && rapid.Bool().Draw(t, "keeps its end") {
			c.TTL = kv.KeepTTL
		}
		c.Check = rapid.Bool().Draw(t, "checked")
		if c.Check {
			c.Version = now.at(pairName(bucket, p.Key)).version
		}
		changes[i] = c
	}
	return changes
}

// drawOrigin draws mostly entries that are next in their call.
func drawOrigin(t *rapid.T, now expected) codec.Origin {
	client := rapid.SampledFrom([]uint64{0, 1, 1, 2, 3}).Draw(t, "client")
	if client == 0 {
		return codec.Origin{}
	}
	s := now.sessions[client]
	if s == nil {
		s = &refSession{}
	}
	o := codec.Origin{Client: client, Acked: s.acked}
	o.Seq = o.Acked + rapid.SampledFrom([]uint64{1, 1, 1, 2, 2, 3, codec.MaxOpenCalls, codec.MaxOpenCalls + 1}).Draw(t, "call")
	if c := s.calls[o.Seq]; c != nil {
		o.Entry = uint32(len(c.results))
	}
	switch rapid.IntRange(0, 9).Draw(t, "turn") {
	case 0:
		o.Entry++
	case 1:
		o.Entry = 0
	case 2, 3:
		o.Acked = o.Seq - 1
	case 4:
		o.Acked, o.Seq = 0, max(1, s.acked)
	}
	return o
}
