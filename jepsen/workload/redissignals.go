package workload

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/manykv/manykv/internal/wait"
	"github.com/manykv/manykv/kv"
)

// redisSignals checks the order of commands on different slots. In each generation, a writer writes the generation's
// number to data keys, and then signals that: it sets a flag or deletes a lock. Readers pipeline a read of the signal
// and reads of the data. A reader that sees the signal must see the data.
type redisSignals struct {
	redisClients
	current [signalKinds]atomic.Pointer[signalKeys]
	seen    atomic.Int64 // reads that found the signal of the generation in progress
	keys    used[*signalKeys]
}

// signalKind is how a writer signals. Each kind has one writer.
type signalKind int

const (
	flagAfterReply   signalKind = iota // relies on the order of reads alone
	unlockAfterReply                   // the same, if the first read finds a missing key
	unlockInPipeline                   // the delete must wait for the data
	signalKinds
)

var signalNames = [signalKinds]string{"flag", "unlock", "piped-unlock"}

const (
	signalPace = 100 * time.Millisecond
	// signalReaders is the number of readers for each writer, and signalReads how often each looks for a signal.
	signalReaders, signalReads = 2, 3
	// signalGenerations is how long a writer keeps its keys, so that all shards get some.
	signalGenerations = 20
)

var errOvertaken = errors.New("a read or a write has overtaken an earlier one")

// signalKeys are the keys of a writer. It replaces them after any failure, because a write of unknown outcome could
// overwrite the data of a later generation.
type signalKeys struct {
	kind   signalKind
	prefix string
	// data is a string and a hash. A node reads a hash before it writes it, so that write is easier to overtake.
	data [2]cell

	generation atomic.Int64 // the generation that is written now or next; its lock was set before
	failed     bool         // a write has failed; only the writer uses this field

	mu      sync.Mutex // guards the fields below
	reached [2]int64   // the highest generation that each data key is known to have had
	missed  [2]int64   // the lowest generation whose signal was seen without that data; 0: none
}

func newSignalKeys(kind signalKind, n int) *signalKeys {
	k := &signalKeys{kind: kind, prefix: fmt.Sprintf("%s-%d:", signalNames[kind], n)}
	k.data = [2]cell{{name: k.prefix + "string"}, {name: k.prefix + "hash", field: "n"}}
	return k
}

func (k *signalKeys) flags() bool { return k.kind == flagAfterReply }

// signal returns the key that signals a generation.
func (k *signalKeys) signal(generation int64) string {
	if k.flags() {
		return k.prefix + "flag"
	}
	return fmt.Sprint(k.prefix, "lock-", generation)
}

// found records that a data key had a value after the signal of a generation (0: no signal). An older value is right only
// if the write of that generation never takes effect: a delete does not depend on a write that was refused.
func (k *signalKeys) found(i int, value, signalled int64) error {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.reached[i] = max(k.reached[i], value)
	if value < signalled && (k.missed[i] == 0 || signalled < k.missed[i]) {
		k.missed[i] = signalled
	}
	if k.missed[i] != 0 && k.missed[i] <= k.reached[i] {
		return fmt.Errorf("%w: a reader saw the signal of generation %d in %s, and then an older value in %v, which has reached %d",
			errOvertaken, k.missed[i], k.signal(k.missed[i]), k.data[i], k.reached[i])
	}
	return nil
}

// floor returns the smallest value that a read sent from now on may find in a data key.
func (k *signalKeys) floor(i int) int64 {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.reached[i]
}

// read checks a value of a data key, which must be at least floor.
func (k *signalKeys) read(i int, value, floor, signalled int64) error {
	if ceiling := k.generation.Load(); value < floor || value > ceiling {
		return fmt.Errorf("%w: %v was %d, want %d to %d", errWrongValue, k.data[i], value, floor, ceiling)
	}
	return k.found(i, value, signalled)
}

// writes returns the pipelines of the current generation. Each is sent only if the previous ones have succeeded.
func (k *signalKeys) writes() []*pipeline {
	n, doubted := k.generation.Load(), false
	number, data := strconv.FormatInt(n, 10), new(pipeline)
	floors := [2]int64{n - 1, n - 1}
	for i, c := range k.data {
		data.add(func(_ any, outcome kv.Outcome) error {
			k.failed, doubted = k.failed || outcome != kv.OutcomeApplied, doubted || outcome == kv.OutcomeUnknown
			if outcome != kv.OutcomeApplied {
				return nil
			}
			floors[i] = n
			return k.found(i, n, 0)
		}, c.command("SET", "HSET", number)...)
	}
	all, last := []*pipeline{data}, data
	if k.kind != unlockInPipeline {
		last = new(pipeline)
		all = append(all, last)
	}
	words, want := []string{"DEL", k.signal(n)}, any(int64(1))
	if k.flags() {
		words, want = []string{"SET", k.signal(n), number}, "OK"
	}
	last.add(func(reply any, outcome kv.Outcome) error {
		k.failed = k.failed || outcome != kv.OutcomeApplied
		switch {
		case outcome != kv.OutcomeApplied:
		case doubted:
			return fmt.Errorf("%w: it was applied after a write of unknown outcome", errOvertaken)
		case reply != want:
			return fmt.Errorf("%w: got %v, want %v", errWrongValue, reply, want)
		}
		return nil
	}, words...)
	for i, c := range k.data { // a connection reads its own writes
		last.number(c, func(value int64) error { return k.read(i, value, floors[i], 0) })
	}
	return all
}

// advance returns the pipeline that begins the next generation. It is empty if that needs no lock.
func (k *signalKeys) advance() *pipeline {
	p := new(pipeline)
	if k.flags() {
		k.generation.Add(1)
		return p
	}
	p.add(func(_ any, outcome kv.Outcome) error {
		k.failed = outcome != kv.OutcomeApplied
		if !k.failed {
			k.generation.Add(1)
		}
		return nil
	}, "SET", k.signal(k.generation.Load()+1), "locked")
	return p
}

// reads returns a reader's pipeline for a generation. Its check sets signalled to the generation whose signal it saw.
func (k *signalKeys) reads(generation int64, signalled *int64) *pipeline {
	p := new(pipeline)
	p.read(func(reply any) error {
		switch {
		case k.flags():
			return readNumber(reply, func(flag int64) error { *signalled = flag; return nil })
		case reply == nil:
			*signalled = generation
		}
		return nil
	}, "GET", k.signal(generation))
	for i, c := range k.data {
		floor := k.floor(i)
		p.number(c, func(value int64) error { return k.read(i, value, floor, *signalled) })
	}
	return p
}

// Run writes and reads until running ends.
func (s *redisSignals) Run(ctx, running context.Context) error {
	const kinds = int(signalKinds)
	return s.repeat(ctx, running, kinds*(1+signalReaders), signalPace, func(ctx context.Context, c *redisClient) error {
		if c.id < kinds {
			return s.write(ctx, c, signalKind(c.id))
		}
		return s.read(ctx, c, s.current[c.id%kinds].Load())
	})
}

// write writes a generation, and prepares the next one.
func (s *redisSignals) write(ctx context.Context, c *redisClient, kind signalKind) error {
	k := s.current[kind].Load()
	if k != nil && !k.failed {
		for _, p := range k.writes() {
			if err := c.send(ctx, p); err != nil {
				return err
			}
			if k.failed {
				return nil // the readers keep these keys for now, and see what becomes of them
			}
		}
	}
	if k == nil || k.failed || k.generation.Load() == signalGenerations {
		k = s.keys.add(func(n int) *signalKeys { return newSignalKeys(kind, n) })
	}
	err := c.send(ctx, k.advance())
	s.current[kind].Store(k)
	return err
}

// read looks for the signal that the writer is about to give.
func (s *redisSignals) read(ctx context.Context, c *redisClient, k *signalKeys) error {
	if k == nil {
		return nil
	}
	generation := k.generation.Load()
	for i := 0; i < signalReads && generation > 0; i++ {
		var signalled int64
		if err := c.send(ctx, k.reads(generation, &signalled)); err != nil {
			return err
		}
		if signalled >= generation {
			s.seen.Add(1)
			break
		}
		wait.For(ctx, time.Duration(c.rand.Int64N(int64(signalPace/20))))
	}
	return nil
}

// Judge reads all data keys, which also shows which writes of unknown outcome have taken effect.
func (s *redisSignals) Judge(ctx context.Context, route Route) error {
	var reads finalReads
	for _, k := range s.keys.all {
		for i, c := range k.data {
			reads.number(c, func(value int64) error { return k.read(i, value, k.floor(i), 0) })
		}
	}
	return reads.judge(ctx, route)
}

func (s *redisSignals) String() string {
	return fmt.Sprintf("order: %d reads saw a new flag or a deleted lock, and %s", s.seen.Load(), s.figures("commands"))
}
