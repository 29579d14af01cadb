package coordinator

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"go.opentelemetry.io/otel/trace"

	"github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/transport"
)

// Reads share a request (share.go) by appending their parts to it, so a shard may occur several times. A read
// whose failure the others may have caused asks again alone.

const (
	// maxSharedKeys is the size above which a read does not wait for others, because the cost of a request hardly matters.
	maxSharedKeys = 256
	// fullReads is the number of waiting keys and parts that are sent at once. Larger requests save little more, and
	// would keep fewer processors busy.
	fullReads = 500
)

// readRequest is the request of one read.
type readRequest struct {
	whole   []byte // as it is sent alone, without a trace
	partsAt int    // where its parts begin
	parts   int
	keys    int
}

// ask sends a read's request to a node.
func (b *readBatch) ask(ctx context.Context, x *exchange, key shareKey, read readRequest, span trace.SpanContext) (reply, error) {
	answer, err := b.askShared(ctx, x, key, request{read: read, span: span})
	if errors.Is(err, errAskAlone) {
		answer, err = b.c.askAt(ctx, x.node, wire.AppendTrace(read.whole, span), b.level)
	}
	if err == nil && b.list == nil && read.keys <= maxSharedKeys && itemBytes(answer.Answer) > largeReadBytes {
		b.c.largeReads.note(b.bucket)
	}
	return answer, err
}

// errAskAlone means that a read may not share a request, or that the others in it may have made it fail.
var errAskAlone = errors.New("the read needs a request of its own")

// askShared is ask for a request that may be shared.
func (b *readBatch) askShared(ctx context.Context, x *exchange, key shareKey, r request) (reply, error) {
	if !b.mayShare(ctx, r.read) || !b.c.prepareShare(ctx, x, &key, &r, true) {
		return reply{}, errAskAlone
	}
	answer, err := sendShared(ctx, &b.c.reads, key, r, r.read.keys+r.read.parts)
	switch {
	case err != nil || !answer.shared:
		return answer, err
	case key.nearby && slices.ContainsFunc(answer.Parts, leftToLeader): // perhaps only because of the others' keys
		b.c.largeReads.note(b.bucket)
		return reply{}, errAskAlone
	case !complete(answer.Answer, x.parts):
		return reply{}, errAskAlone
	}
	size := itemBytes(answer.Answer)
	if m := transport.MemoryOf(ctx); m != nil && size > transport.LargeAnswer && !m.Take(size) {
		return reply{}, fmt.Errorf("%w: %d bytes", transport.ErrNoMemory, size)
	}
	return answer, nil
}

// mayShare reports whether a read can gain from a shared request without harming the others in it.
func (b *readBatch) mayShare(ctx context.Context, read readRequest) bool {
	if m := transport.MemoryOf(ctx); m != nil && m.Held() > 0 { // it has waited for the memory of large values
		return false
	}
	wantsAge := b.level == kv.Stale && b.reader.aged != nil // an answer has one age for all its shards
	return b.list == nil && !wantsAge && read.keys <= maxSharedKeys && !b.c.largeReads.recent(b.bucket)
}

// leftToLeader reports whether a follower has declined a part. It does so if a request needs many reads from its disk.
func leftToLeader(p wire.PartAnswer) bool { return p.Status == wire.StatusNotLeader && p.Leader != "" }

// complete reports whether a read's share of an answer is what it would have got alone.
func complete(a *wire.Answer, parts []*part) bool {
	for i := range a.Parts {
		p := &a.Parts[i]
		items := wire.ReadItems(p)
		refused := p.Status == wire.StatusRefused && p.Code != kv.CodeUnavailable // that code is about the shard
		if refused || p.Status == wire.StatusServed && items.Count() < len(parts[i].positions) {
			return false
		}
	}
	return true
}

func itemBytes(a *wire.Answer) (size int) {
	for i := range a.Parts {
		size += len(a.Parts[i].Items)
	}
	return size
}

// sendReads sends one request for several reads.
func (c *Coordinator) sendReads(ctx context.Context, key *shareKey, reads []request, own bool) ([]reply, error) {
	if own {
		answer, err := c.askAt(ctx, key.node, wire.AppendTrace(reads[0].read.whole, reads[0].span), key.level)
		return []reply{answer}, err
	}
	room := sharedAnswers.Get().(*sharedAnswer)
	joint, count := joinReads(key, reads)
	answer, err := c.askAt(WithMemory(ctx, room), key.node, wire.AppendTrace(joint, reads[0].span), key.level)
	remote, refused := errors.AsType[*transport.RemoteError](err)
	switch {
	case errors.Is(err, transport.ErrNoMemory):
		c.largeReads.note(key.bucket)
		return nil, errAskAlone
	case refused && remote.Code != transport.CodeRefused: // a busy node would not welcome more requests
		return nil, errAskAlone
	case err != nil:
		return nil, err
	case len(answer.Parts) != count:
		return nil, fmt.Errorf("node %s answered %d parts of %d", key.node, len(answer.Parts), count)
	}
	replies, answers := make([]reply, len(reads)), make([]wire.Answer, len(reads))
	parts := answer.Parts
	for i := range reads {
		n := reads[i].read.parts
		answers[i], parts = wire.Answer{Map: answer.Map, Parts: parts[:n:n]}, parts[n:]
		replies[i] = reply{Answer: &answers[i], shared: true, plain: answer.plain, age: answer.age}
		if key.node != c.cfg.Self { // a local answer is not in room's buffer, and gateways don't keep values
			room.copyOut(answers[i].Parts)
		}
	}
	room.recycle()
	return replies, nil
}

// joinReads returns a request with the parts of several reads, in their order, and the number of these parts.
func joinReads(key *shareKey, reads []request) (joint []byte, parts int) {
	size := wire.HeaderBytes
	for i := range reads {
		r := &reads[i].read
		parts += r.parts
		size += len(r.whole) - r.partsAt
	}
	joint = key.appendHeader(make([]byte, 0, size), parts)
	for i := range reads {
		r := &reads[i].read
		joint = append(joint, r.whole[r.partsAt:]...)
	}
	return joint, parts
}
