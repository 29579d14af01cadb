package raftnet

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/transport"
)

func (p *pair) pipeline(t *testing.T) raft.AppendPipeline {
	t.Helper()
	pipe, err := p.g1.AppendEntriesPipeline("", server("n2"))
	if err != nil {
		t.Fatal(err)
	}
	return pipe
}

// sending is an AppendEntries of a pipeline in its own goroutine.
type sending struct {
	future raft.AppendFuture
	err    error
	done   chan struct{}
}

func send(pipe raft.AppendPipeline, args *raft.AppendEntriesRequest) *sending {
	s := &sending{done: make(chan struct{})}
	go func() {
		defer close(s.done)
		s.future, s.err = pipe.AppendEntries(args, &raft.AppendEntriesResponse{})
	}()
	synctest.Wait()
	return s
}

func (s *sending) blocked() bool {
	select {
	case <-s.done:
		return false
	default:
		return true
	}
}

func TestPipelineHasTwoInFlight(t *testing.T) {
	inPair(t, func(t *testing.T, p *pair) {
		pipe := p.pipeline(t)
		defer pipe.Close()
		var sends []*sending
		for i := range uint64(4) {
			sends = append(sends, send(pipe, entries("n1", span{prev: 2 * i, count: 1, size: 1}))) // gaps prevent merging
			if len(sends) > nearInFlight {
				break
			}
		}
		for i, s := range sends {
			if got, want := s.blocked(), i >= nearInFlight; got != want {
				t.Fatalf("AppendEntries %d: blocked %v, want %v", i, got, want)
			}
		}
		if got := p.n1.Stats().MessagesSent; got != nearInFlight {
			t.Fatalf("got %d messages on the way, want %d", got, nearInFlight)
		}
		answerAll(p.g2, follower("n2"))
		for i, s := range sends {
			ready := <-pipe.Consumer()
			<-s.done
			if ready != s.future {
				t.Fatalf("answer %d is not the one of AppendEntries %d", i, i)
			}
			if err := ready.Error(); err != nil || !ready.Response().Success || ready.Response().LastLog != 2*uint64(i)+1 {
				t.Errorf("answer %d: got %+v, %v; want success up to %d", i, ready.Response(), err, 2*i+1)
			}
		}
	})
}

// If an answer takes 100 ms, ten more messages are in flight than if it takes none,
// unless they are large.
func TestPipelineHasMoreInFlightToAFarServer(t *testing.T) {
	for size, want := range map[int]int{100: nearInFlight + 10, maxAppendBytes / 4: 4, maxAppendBytes: nearInFlight} {
		inPair(t, func(t *testing.T, p *pair) {
			pipe := p.pipeline(t)
			defer pipe.Close()
			first := send(pipe, entries("n1", span{count: 1, size: 100}))
			rpc := <-p.g2.Consumer()
			time.Sleep(100 * time.Millisecond)
			rpc.Respond(follower("n2")(rpc.Command))
			if f := <-pipe.Consumer(); f != first.future || f.Error() != nil {
				t.Fatal(f.Error())
			}
			for i := range uint64(want + 1) {
				if got, wait := send(pipe, entries("n1", span{prev: i + 1, count: 1, size: size})).blocked(), i >= uint64(want); got != wait {
					t.Fatalf("AppendEntries %d of %d bytes: blocked %v, want %v", i+1, size, got, wait)
				}
			}
		})
	}
}

// Messages without entries do not overtake the entries before them. The gaps between their indexes keep the
// receiver from merging them.
func TestPipelineKeepsOrder(t *testing.T) {
	inPair(t, func(t *testing.T, p *pair) {
		var prev []uint64
		answerAll(p.g2, func(command any) (any, error) {
			prev = append(prev, command.(*raft.AppendEntriesRequest).PrevLogEntry)
			return follower("n2")(command)
		})
		pipe := p.pipeline(t)
		const rounds = 50
		go func() {
			for i := range uint64(rounds) {
				pipe.AppendEntries(entries("n1", span{prev: 10 * i, count: 8, size: 100 << 10}), &raft.AppendEntriesResponse{})
				pipe.AppendEntries(entries("n1", span{prev: 10*i + 9}), &raft.AppendEntriesResponse{})
			}
		}()
		for range 2 * rounds {
			if f := <-pipe.Consumer(); f.Error() != nil {
				t.Fatal(f.Error())
			}
		}
		pipe.Close()
		if len(prev) != 2*rounds {
			t.Fatalf("n2 got %d messages, want %d", len(prev), 2*rounds)
		}
		for i := 1; i < len(prev); i++ {
			if prev[i] <= prev[i-1] {
				t.Fatalf("message %d follows entry %d, after one that follows %d", i, prev[i], prev[i-1])
			}
		}
	})
}

// The first answer that is not a success ends the pipeline: Raft has stopped reading, so no
// goroutine may stay blocked.
func TestPipelineEndsWithARefusal(t *testing.T) {
	inPair(t, func(t *testing.T, p *pair) {
		pipe := p.pipeline(t)
		first, second := send(pipe, entries("n1", span{count: 1, size: 1})), send(pipe, entries("n1", span{prev: 1, count: 1, size: 1}))
		third := send(pipe, entries("n1", span{prev: 2, count: 1, size: 1}))
		answerAll(p.g2, func(any) (any, error) {
			return &raft.AppendEntriesResponse{RPCHeader: header("n2"), Term: 9, LastLog: 3}, nil
		})
		f := <-pipe.Consumer()
		if f != first.future || f.Error() != nil || f.Response().Success || f.Response().Term != 9 {
			t.Errorf("got %+v, %v; want the refusal of the first", f.Response(), f.Error())
		}
		<-third.done
		if !errors.Is(third.err, raft.ErrPipelineShutdown) {
			t.Errorf("blocked AppendEntries: got %v, want %v", third.err, raft.ErrPipelineShutdown)
		}
		if err := second.future.Error(); !errors.Is(err, raft.ErrPipelineShutdown) {
			t.Errorf("future under way: got %v, want %v", err, raft.ErrPipelineShutdown)
		}
		if got := *second.future.Response(); !zero(got) {
			t.Errorf("future under way: got %+v, want a zero response", got)
		}
		if _, err := pipe.AppendEntries(entries("n1", span{prev: 3, count: 1, size: 1}), &raft.AppendEntriesResponse{}); !errors.Is(err, raft.ErrPipelineShutdown) {
			t.Errorf("AppendEntries after the end: got %v, want %v", err, raft.ErrPipelineShutdown)
		}
		pipe.Close()
	})
}

func TestPipelineTimesOutWithAZeroResponse(t *testing.T) {
	inPair(t, func(t *testing.T, p *pair) {
		p.isolate("n2", lost)
		pipe := p.pipeline(t)
		defer pipe.Close()
		start := time.Now()
		resp := &raft.AppendEntriesResponse{Term: 5, Success: true} // whatever was there
		if _, err := pipe.AppendEntries(entries("n1", span{count: 1, size: 1}), resp); err != nil {
			t.Fatal(err)
		}
		f := <-pipe.Consumer()
		if f.Error() == nil || !zero(*f.Response()) || f.Response() != resp {
			t.Errorf("got %+v, %v; want an error and a zero response", f.Response(), f.Error())
		}
		if got := time.Since(start); got != appendTimeout || !f.Start().Equal(start) {
			t.Errorf("failed %v after %v, want %v after %v", got, f.Start(), appendTimeout, start)
		}
	})
}

func TestPipelineCloseUnblocks(t *testing.T) {
	inPair(t, func(t *testing.T, p *pair) {
		pipe := p.pipeline(t)
		first := send(pipe, entries("n1", span{count: 1, size: 1}))
		send(pipe, entries("n1", span{prev: 1, count: 1, size: 1}))
		third := send(pipe, entries("n1", span{prev: 2, count: 1, size: 1}))
		if first.blocked() || !third.blocked() {
			t.Fatal("the third AppendEntries must wait")
		}
		for range 2 {
			if err := pipe.Close(); err != nil {
				t.Fatal(err)
			}
		}
		<-third.done
		if !errors.Is(third.err, raft.ErrPipelineShutdown) {
			t.Errorf("blocked AppendEntries: got %v, want %v", third.err, raft.ErrPipelineShutdown)
		}
		if err := first.future.Error(); !errors.Is(err, raft.ErrPipelineShutdown) || !zero(*first.future.Response()) {
			t.Errorf("future under way: got %+v, %v; want zero, %v", first.future.Response(), err, raft.ErrPipelineShutdown)
		}
		p.g1.mu.Lock()
		defer p.g1.mu.Unlock()
		if got := len(p.g1.pending); got != 0 {
			t.Errorf("got %d calls that still wait, want none", got)
		}
	})
}

// Close also unblocks a pipeline whose answers nobody reads.
func TestPipelineCloseWithUnreadAnswers(t *testing.T) {
	inPair(t, func(t *testing.T, p *pair) {
		answerAll(p.g2, follower("n2"))
		pipe := p.pipeline(t)
		f, err := pipe.AppendEntries(entries("n1", span{count: 1, size: 1}), &raft.AppendEntriesResponse{})
		if err != nil {
			t.Fatal(err)
		}
		if err := f.Error(); err != nil || !f.Response().Success {
			t.Errorf("got %+v, %v; want success", f.Response(), err)
		}
		synctest.Wait()
		pipe.Close()
	})
}

// A large message of Raft is sent as several consecutive ones, each within the limit. Raft sees one
// answer, that of the last.
func TestPipelineSplitsLargeMessages(t *testing.T) {
	testkit.SkipIfShort(t)
	inPair(t, func(t *testing.T, p *pair) {
		largest := 0
		p.tap = func(_, _ string, queue transport.Queue, frame []byte) {
			if queue == transport.QueueData {
				largest = max(largest, len(frame))
			}
		}
		var got []*raft.AppendEntriesRequest
		answerAll(p.g2, func(command any) (any, error) {
			got = append(got, command.(*raft.AppendEntriesRequest))
			return follower("n2")(command)
		})
		pipe := p.pipeline(t)
		defer pipe.Close()
		args := entries("n1", span{prev: 7, count: 64, size: 256 << 10})
		args.LeaderCommitIndex = 6
		go pipe.AppendEntries(args, &raft.AppendEntriesResponse{})
		f := <-pipe.Consumer()
		if f.Error() != nil || f.Response().LastLog != 7+64 || f.Request() != args || len(args.Entries) != 64 {
			t.Fatalf("got %+v, %v for %d entries; want success up to %d for 64", f.Response(), f.Error(), len(args.Entries), 7+64)
		}
		next := uint64(7)
		for i, m := range got {
			if m.PrevLogEntry != next || m.PrevLogTerm != 7 || m.LeaderCommitIndex != 6 || m.Term != 7 {
				t.Fatalf("message %d: got prev %d/%d, commit %d, term %d; want %d/7, 6, 7",
					i, m.PrevLogEntry, m.PrevLogTerm, m.LeaderCommitIndex, m.Term, next)
			}
			next = m.Entries[len(m.Entries)-1].Index
		}
		if len(got) != 16 || next != 7+64 {
			t.Errorf("got %d messages up to %d, want 16 up to %d", len(got), next, 7+64)
		}
		if maxBytes := maxAppendBytes + 4*entryOverhead + 1024; largest > maxBytes {
			t.Errorf("largest frame: got %d bytes, want at most %d", largest, maxBytes)
		}
		if got := p.n1.Stats().Shortened; got != 1 {
			t.Errorf("got %d shortened, want 1", got)
		}
	})
}

// A refusal in the middle of a split message is the answer to the whole message.
func TestPipelineSplitIsRefusedOnce(t *testing.T) {
	inPair(t, func(t *testing.T, p *pair) {
		seen := 0
		answerAll(p.g2, func(command any) (any, error) {
			seen++
			if seen < 3 {
				return follower("n2")(command)
			}
			return &raft.AppendEntriesResponse{RPCHeader: header("n2"), Term: 7, LastLog: 15}, nil
		})
		pipe := p.pipeline(t)
		s := send(pipe, entries("n1", span{prev: 7, count: 64, size: 256 << 10}))
		f := <-pipe.Consumer()
		if f.Error() != nil || f.Response().Success || f.Response().LastLog != 15 {
			t.Errorf("got %+v, %v; want the refusal", f.Response(), f.Error())
		}
		<-s.done
		if !errors.Is(s.err, raft.ErrPipelineShutdown) {
			t.Errorf("AppendEntries: got %v, want %v", s.err, raft.ErrPipelineShutdown)
		}
		pipe.Close()
		synctest.Wait()
		if seen > 3+nearInFlight {
			t.Errorf("n2 got %d messages, want no more after the refusal than were under way", seen)
		}
	})
}

func zero(r raft.AppendEntriesResponse) bool {
	return len(r.ID) == 0 && len(r.Addr) == 0 && r.Term == 0 && r.LastLog == 0 && !r.Success && !r.NoRetryBackoff
}

// Answers that Raft does not take must never block the goroutine that receives messages for all groups.
func TestPipelineEndsIfRaftStopsReading(t *testing.T) {
	inPair(t, func(t *testing.T, p *pair) {
		answerAll(p.g2, follower("n2"))
		pipe := p.pipeline(t)
		defer pipe.Close()
		for i := range uint64(2*maxInFlight + 1) {
			s := send(pipe, entries("n1", span{prev: i, count: 1, size: 1}))
			if s.blocked() || errors.Is(s.err, raft.ErrPipelineShutdown) != (i == 2*maxInFlight) {
				t.Fatalf("AppendEntries %d: blocked %v, error %v; want only the last one to fail", i, s.blocked(), s.err)
			}
		}
	})
}

// Each message has its own time, however long the pipeline has existed.
func TestPipelineTimesEachMessage(t *testing.T) {
	inPair(t, func(t *testing.T, p *pair) {
		pipe := p.pipeline(t)
		defer pipe.Close()
		send(pipe, entries("n1", span{count: 1, size: 1}))
		rpc := <-p.g2.Consumer()
		rpc.Respond(follower("n2")(rpc.Command))
		<-pipe.Consumer()
		time.Sleep(appendTimeout / 2)
		began := time.Now()
		send(pipe, entries("n1", span{prev: 1, count: 1, size: 1}))
		if f := <-pipe.Consumer(); f.Error() == nil || time.Since(began) != appendTimeout {
			t.Errorf("got %v after %v, want an error after %v", f.Error(), time.Since(began), appendTimeout)
		}
	})
}
