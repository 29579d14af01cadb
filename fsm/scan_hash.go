package fsm

import (
	"cmp"
	"context"
	"encoding/binary"
	"fmt"
	"time"

	"github.com/cespare/xxhash/v2"
	"golang.org/x/time/rate"

	"github.com/manykv/manykv/internal/background"
)

// StateHash tells whether two replicas at the same index have the same state.
type StateHash struct {
	Position        // the position of the hashed state
	Hash     uint64 // xxhash64 of all rows in key order, each  length u32 · key without the shard · length u32 · value
	Rows     uint64
}

// hashStride is the number of rows after which a scan may pause, and checks whether it should end.
const hashStride = 256

// Hash hashes the machine's whole state, as a snapshot. A store runs one such scan at a time, and
// others wait. ctx or Close ends it.
func (m *machine) Hash(ctx context.Context) (StateHash, error) { return m.hashScan(ctx, m.scan) }

// hashScan waits for the store's hashing permit, begins a scan with begin, and hashes it.
func (m *machine) hashScan(ctx context.Context, begin func() (*rows, error)) (StateHash, error) {
	select {
	case m.store.hashing <- struct{}{}:
		defer func() { <-m.store.hashing }()
	case <-ctx.Done():
		return StateHash{}, fmt.Errorf("fsm: hashing shard %d: %w", m.shard, ctx.Err())
	case <-m.store.done.Done():
		return StateHash{}, context.Cause(m.store.done)
	}
	return m.hashNow(ctx, begin)
}

func (m *machine) hashNow(ctx context.Context, begin func() (*rows, error)) (StateHash, error) {
	if err := m.store.acquire(); err != nil {
		return StateHash{}, err
	}
	defer m.store.release()
	r, err := begin()
	if err != nil {
		return StateHash{}, err
	}
	h, err := m.hash(ctx, r)
	if err := cmp.Or(err, r.close(), m.Damage()); err != nil { // includes the scan's own error
		return StateHash{}, fmt.Errorf("fsm: hashing shard %d: %w", m.shard, err)
	}
	return h, nil
}

func (m *machine) hash(ctx context.Context, r *rows) (StateHash, error) {
	if r.record.Unfinished != "" {
		return StateHash{}, fmt.Errorf("the node stopped in the middle of entry %d, and finishes it when it starts", r.record.Index)
	}
	h := StateHash{Position: r.record.Position}
	sum := xxhash.New()
	var length [4]byte
	add := func(b []byte) {
		binary.BigEndian.PutUint32(length[:], uint32(len(b)))
		sum.Write(length[:])
		sum.Write(b)
	}
	budget, measure := m.store.cfg.Budget, rate.Sometimes{Interval: time.Second}
	defer budget.SetBacklog(background.Hashing, 0)
	for began := time.Now(); r.valid(); r.advance() {
		if h.Rows%hashStride == 0 {
			measure.Do(func() { budget.SetBacklog(background.Hashing, r.unread()) })
			budget.Spend(ctx, background.Hashing, began)
			began = time.Now()
			if err := m.interrupted(ctx); err != nil {
				return StateHash{}, err
			}
		}
		value, err := r.value()
		if err != nil {
			return StateHash{}, err
		}
		add(r.key())
		add(value)
		h.Rows++
	}
	h.Hash = sum.Sum64()
	return h, nil
}

// interrupted returns why a scan must end: its caller has gone, or the store is closing and waits
// for the scan.
func (m *machine) interrupted(ctx context.Context) error {
	return cmp.Or(ctx.Err(), context.Cause(m.store.done))
}
