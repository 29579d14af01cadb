package requests

import (
	"context"
	"math"
	"runtime"
	"sync"
	"time"

	"github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/fsm"
	"github.com/manykv/manykv/internal/memory"
	"github.com/manykv/manykv/sharding"
)

// Calls that share a request (coordinator/share.go) should not suffer from each other. So the node cuts large parts
// short, and only their callers ask again. And if the keys take long to read, it uses idle processors, as separate
// requests would.

const (
	// sharedPageBytes limits the answer to a shared request. Callers accept 1 MiB, including the headers of later parts.
	sharedPageBytes = 768 << 10
	// sharedPartBytes limits one part of it.
	sharedPartBytes = sharedPageBytes / 3

	// A section must have this many keys, and take this long, to be worth a goroutine and a copy of its values.
	minSectionKeys, minSectionTime = 64, 200 * time.Microsecond
)

// callsIn returns a lower bound for the number of calls that share a read. A call has at most one part for each shard.
func callsIn(q *wire.Request) int {
	if len(q.Parts) == 1 || q.Op == wire.OpList {
		return 1
	}
	var parts [sharding.ShardLimit + 1]uint8
	calls := uint8(1)
	for i := range q.Parts {
		if shard := q.Parts[i].Shard; shard <= sharding.ShardLimit && calls < math.MaxUint8 {
			parts[shard]++
			calls = max(calls, parts[shard])
		}
	}
	return int(calls)
}

// readShared answers a shared request. It reads parts in turn until that proves slow.
func (s *Server) readShared(ctx context.Context, reads []readPart, q *wire.Request, p *page, t *timing) {
	p.sharedLimit = sharedPageBytes
	began := time.Now()
	for left := t.asked; len(reads) > 1 && left >= 2*minSectionKeys; {
		s.readAll(ctx, reads[:1], q, p, t)
		left -= len(reads[0].part.Keys)
		reads = reads[1:]
		took := time.Since(began)
		if took < minSectionTime {
			continue
		}
		expected := took / time.Duration(max(t.asked-left, 1)) * time.Duration(left)
		idle := runtime.GOMAXPROCS(0) - int(s.readers.Load())
		if n := min(1+idle, len(reads), left/minSectionKeys, int(expected/minSectionTime)); n > 1 {
			s.readSections(ctx, divideReads(reads, left, n), q, p, t)
			return
		}
	}
	s.readAll(ctx, reads, q, p, t)
}

// section is a run of parts that one goroutine reads.
type section struct {
	reads  []readPart
	page   page
	timing timing // only its outcome, refusal and age are used
}

// divideReads divides parts with some keys in all into at most n sections of similar size.
func divideReads(reads []readPart, keys, n int) []section {
	sections := make([]section, 0, n)
	from, seen := 0, 0
	for i := range reads {
		reads[i].number = i - from
		seen += len(reads[i].part.Keys)
		if i == len(reads)-1 || seen < keys && seen*n >= keys*(len(sections)+1) {
			sections = append(sections, section{reads: reads[from : i+1]})
			from = i + 1
		}
	}
	return sections
}

// readSections reads sections in parallel, and appends their parts to the page. Each section gets an equal
// share of the page's remaining space, and holds its own reservation until the answer is complete.
func (s *Server) readSections(ctx context.Context, sections []section, q *wire.Request, p *page, t *timing) {
	s.readers.Add(int32(len(sections) - 1)) // this goroutine only waits
	var all sync.WaitGroup
	for i := range sections {
		c := &sections[i]
		c.page = page{
			AnswerWriter: p.Section(),
			read:         storeRead(q, c.reads, make([]fsm.Part, len(c.reads))),
			reserved:     memory.Reservation{Budget: s.cfg.Answers},
			waited:       true, // it must not wait for memory that the other sections hold
			sharedLimit:  max((p.sharedLimit-p.Len())/len(sections), 1),
		}
		defer c.page.reserved.Close()
		all.Go(func() {
			defer s.readers.Add(-1)
			s.readAll(ctx, c.reads, q, &c.page, &c.timing)
		})
	}
	all.Wait()
	s.readers.Add(1)
	for i := range sections {
		c := &sections[i]
		p.Append(c.page.AnswerWriter)
		p.keys += c.page.keys
		t.record(c.timing.outcome)
		if t.refusal == nil {
			t.refusedBy, t.refusal = c.timing.refusedBy, c.timing.refusal
		}
		t.age = max(t.age, c.timing.age)
	}
}
