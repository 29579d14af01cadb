package fsm

import (
	"fmt"
	"testing"
	"testing/synctest"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/manykv/manykv/fsm/internal/compaction"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/sharding"
)

func TestPressureComesBeforeApplyWaits(t *testing.T) {
	const share = 400 << 10
	s := openCached(t, 1, 2*share)
	w := &shardWriter{t: t, d: leading(t, s, 1)}
	leading(t, s, 2)
	w.d.buffer.pebbleMu.Lock() // as during a move that waits for the disk; Apply would wait for it too
	var free, tight int
	for p := w.d.Pressure(); !p.Full; p = w.d.Pressure() {
		w.fill(1, fmt.Sprint(free, "/", tight), 1, 1000, 0)
		if p.Tight {
			tight++
		} else {
			free++
		}
	}
	w.d.buffer.pebbleMu.Unlock()
	if free < 400 || tight < 80 {
		t.Errorf("the buffer took %d bulk writes and %d light ones, want at least its share and a fifth of it", free, tight)
	}
	testkit.Await(t, "the pressure has ended", func() bool { return w.d.Pressure() == Pressure{} })
}

// On a slow disk, the rows of all shards can be moving while new ones arrive. The node's memory plan allows for twice the buffers' size.
func TestStalledMovesKeepTheBuffersWithinTwiceTheirSize(t *testing.T) {
	const bound, shards = 1600 << 10, 4
	s := openCached(t, 1, bound)
	var writers []*shardWriter
	for i := range shards {
		w := &shardWriter{t: t, d: leading(t, s, sharding.Shard(i+1))}
		writers = append(writers, w)
	}
	for _, w := range writers {
		w.d.buffer.pebbleMu.Lock()
		defer w.d.buffer.pebbleMu.Unlock()
		w.fill(1, "moving/", 500, 1000, 0)
		moving := w.d.memory.BeginMove()
		defer func() {
			testkit.Must(t, w.d.move(moving))
			w.d.memory.EndMove()
		}()
	}
	light := 0
	for i := 0; !writers[i%shards].d.Pressure().Full; i++ {
		w := writers[i%shards]
		if w.d.Pressure().Tight {
			light++
		}
		w.fill(1, fmt.Sprint(i, "/"), 1, 1000, 0)
	}
	if got := s.Stats().BufferBytes; got > 2*bound {
		t.Errorf("%d bytes are buffered, want at most %d", got, 2*bound)
	}
	if light < 80*shards {
		t.Errorf("the buffers took %d light writes after the last bulk write, want at least a fifth of their size", light)
	}
}

func TestAShardWaitsForOtherMovesUntilItIsTight(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := openWith(t, vfs.NewMem(), Config{WriteBufferBytes: 800 << 10})
		defer closeStore(t, s)
		w := &shardWriter{t: t, d: leading(t, s, 1)}
		leading(t, s, 2)
		s.buffers.draining <- struct{}{} // as during the move of another shard
		defer func() { <-s.buffers.draining }()
		for want, pairs := range []int{400, 80} {
			w.fill(1, fmt.Sprint(want, "/"), pairs, 1000, 0)
			synctest.Wait()
			if got := s.Stats().BufferMoves; got != uint64(want) {
				t.Errorf("got %d moves, want %d", got, want)
			}
		}
	})
}

func TestOnlyALackOfFreeSpaceShrinksTheFirstLevels(t *testing.T) {
	const layer = 256 << 20 // 4 GiB of memory, and a volume of 10 GiB
	for spare, want := range map[int64]compaction.Shape{
		8 << 30:  {Layers: 6, LayerBytes: layer},
		2 << 30:  {Layers: 3, LayerBytes: layer},
		-1 << 20: {Layers: 1, LayerBytes: layer, Cramped: true},
	} {
		cfg := Config{WriteBufferBytes: layer, WorkBytes: 640 << 20, SpareDisk: func() int64 { return spare }}
		if got := cfg.shape(); got != want {
			t.Errorf("with %d MiB to spare: got %+v, want %+v", spare>>20, got, want)
		}
	}
}
