package coordinator

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"iter"
	"math/bits"
	"slices"
	"time"

	"go.opentelemetry.io/otel/trace"

	"github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/internal/cause"
	"github.com/manykv/manykv/internal/group"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
	"github.com/manykv/manykv/transport"
)

// A write of one key costs a request, Raft messages, a log record and a part of a sync. With many
// callers, these are most of the work. So writes to the same shards share requests while some are
// in progress. Each write keeps its own commands and results.
//
// Writes to different sets of shards don't share requests: a shard without a leader would delay the
// others. The exception are writes to most of the shards, whichever few they leave out. With many
// shards, hardly any two such writes have the same set, and hardly any would avoid the shard
// without a leader. Writes that may have been applied in part are excluded from the exception: they
// may be retries for just that shard.
//
// A request to most of the shards costs a round of Raft in each, so it also waits briefly for the callers of
// the previous one (group.Group.Gathers).

const (
	// writesAtOnce is how many requests to the same shards may be in progress before writes wait
	// (decision 0019).
	writesAtOnce = 2
	// fullWrites is the size at which waiting writes are sent at once.
	fullWrites = 256 << 10
	// maxSharedWriteBytes is the size above which a write does not wait for others: for larger ones, the
	// cost of a request hardly matters.
	maxSharedWriteBytes = 64 << 10
	// maxShareWait is the longest that a write waits for other requests to be answered, which may
	// never happen.
	maxShareWait = 250 * time.Millisecond
	// minSharingTime is the minimum remaining time of a call that may wait for others.
	minSharingTime = 4 * maxShareWait
)

// writeKey is what writes must have in common to share a request.
type writeKey struct {
	node   sharding.NodeID
	epoch  uint64
	splits bool // see exchange
	op     wire.Op
	bucket uint64
	shards string // four bytes each, in order; "": most of all shards
	time   int    // logarithm of the callers' remaining time, so that these differ by less than a factor of two
}

// writeRequest is what a write sends to one node. It does not refer to the write's parts, since a caller
// that gave up may already be choosing new commands for them.
type writeRequest struct {
	parts    []writePart // by shard
	deadline time.Time
	span     trace.SpanContext
}

// writePart holds the commands of one write for one shard.
type writePart struct {
	shard    sharding.Shard
	commands []*command
	write    int // index of the write within the shared request
}

// writeParts sorts the parts of an exchange by shard, and returns the commands of this round and their size.
func (x *exchange) writeParts() (parts []writePart, size int) {
	slices.SortFunc(x.parts, func(a, b *part) int { return cmp.Compare(a.shard, b.shard) })
	parts = make([]writePart, len(x.parts))
	for i, p := range x.parts {
		parts[i] = writePart{shard: p.shard, commands: p.sent}
		for _, c := range p.sent {
			size += len(c.bytes)
		}
	}
	return parts, size
}

type writeAnswer struct {
	*wire.Answer
	shared bool
}

func (c *Coordinator) shareWrites() {
	c.writes.Run = c.sendWrites
	c.writes.Gathers = func(key writeKey) bool { return key.shards == "" }
	c.writes.AtOnce = writesAtOnce
	c.writes.Full = fullWrites
	c.writes.MaxWait = maxShareWait
}

// sendShared sends a request together with those of other writes, unless few are in progress. left is the
// caller's remaining time.
func (b *writeBatch) sendShared(ctx context.Context, key writeKey, r writeRequest, size int, left time.Duration) (writeAnswer, error) {
	key.time = bits.Len64(uint64(left / minSharingTime))
	if !b.wide {
		key.shards = shardSet(r.parts)
	}
	answer, err := b.c.writes.Do(ctx, key, r, size)
	switch {
	case errors.Is(err, group.ErrNotRun):
		err = fmt.Errorf("%w: %w", transport.ErrNotSent, cause.Of(ctx))
	case errors.Is(err, group.ErrLeft):
		err = fmt.Errorf("%w: %w", transport.ErrLost, cause.Of(ctx))
	}
	return answer, err
}

func shardSet(parts []writePart) string {
	b := make([]byte, 0, 64)
	for _, p := range parts {
		b = binary.BigEndian.AppendUint32(b, uint32(p.shard))
	}
	return string(b)
}

// sendWrites sends one request for several writes. Its deadline is the earliest of its callers', so
// that the node answers before any of them gives up.
func (c *Coordinator) sendWrites(ctx context.Context, key writeKey, writes []writeRequest, own bool) ([]writeAnswer, error) {
	if !own {
		first := slices.MinFunc(writes, func(a, b writeRequest) int { return a.deadline.Compare(b.deadline) })
		var cancel context.CancelFunc
		ctx, cancel = context.WithDeadline(ctx, first.deadline)
		defer cancel()
	}
	all := mergeParts(writes)
	answer, err := c.ask(ctx, key.node, wire.AppendTrace(encodeWrites(key, all), writes[0].span))
	if err != nil {
		return nil, err
	}
	if len(writes) == 1 {
		return []writeAnswer{{Answer: answer}}, nil
	}
	return distribute(answer, all, writes)
}

// mergeParts returns the parts of all writes, ordered by shard and then by write.
func mergeParts(writes []writeRequest) []writePart {
	if len(writes) == 1 {
		return writes[0].parts
	}
	all := make([]writePart, 0, len(writes)*len(writes[0].parts))
	for i, w := range writes {
		for _, p := range w.parts {
			p.write = i
			all = append(all, p)
		}
	}
	slices.SortStableFunc(all, func(a, b writePart) int { return cmp.Compare(a.shard, b.shard) })
	return all
}

// byShard yields the parts of each shard.
func byShard(all []writePart) iter.Seq[[]writePart] {
	return func(yield func([]writePart) bool) {
		for len(all) > 0 {
			n := 1
			for n < len(all) && all[n].shard == all[0].shard {
				n++
			}
			if !yield(all[:n]) {
				return
			}
			all = all[n:]
		}
	}
}

// encodeWrites encodes a request with the commands of each shard in one part.
func encodeWrites(key writeKey, all []writePart) []byte {
	size, parts := wire.HeaderBytes, 0
	for same := range byShard(all) {
		parts++
		size += wire.PartHeaderBytes
		for _, p := range same {
			for _, c := range p.commands {
				size += binary.MaxVarintLen32 + len(c.bytes)
			}
		}
	}
	head := wire.Request{Epoch: key.epoch, Op: key.op, KnowsSplits: key.splits, Bucket: key.bucket}
	req := head.AppendHeader(make([]byte, 0, size), parts)
	for same := range byShard(all) {
		commands := 0
		for _, p := range same {
			commands += len(p.commands)
		}
		req = wire.AppendPartHeader(req, same[0].shard, commands)
		for _, p := range same {
			for _, c := range p.commands {
				req = kv.AppendBytes(req, c.bytes)
			}
		}
	}
	return req
}

// distribute gives each write its parts of the answer. The results are in the order of the
// commands, and those of the last commands may be missing.
func distribute(answer *wire.Answer, all []writePart, writes []writeRequest) ([]writeAnswer, error) {
	answers := make([]writeAnswer, len(writes))
	for i, w := range writes {
		answers[i] = writeAnswer{&wire.Answer{Map: answer.Map, Parts: make([]wire.PartAnswer, 0, len(w.parts))}, true}
	}
	parts := answer.Parts
	for same := range byShard(all) {
		if len(parts) == 0 {
			return nil, fmt.Errorf("%d parts answered, shard %d is missing", len(answer.Parts), same[0].shard)
		}
		a := parts[0]
		parts = parts[1:]
		results := a.Results
		for _, p := range same {
			n := min(len(p.commands), len(results))
			a.Results, results = results[:n:n], results[n:]
			answers[p.write].Parts = append(answers[p.write].Parts, a)
		}
		if len(results) > 0 {
			return nil, fmt.Errorf("shard %d returned %d results too many", same[0].shard, len(results))
		}
	}
	if len(parts) > 0 {
		return nil, fmt.Errorf("%d parts answered too many", len(parts))
	}
	return answers, nil
}
