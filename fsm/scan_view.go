package fsm

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/manykv/manykv/fsm/internal/layout"
	"github.com/manykv/manykv/internal/background"
)

// view is one state of a shard that is open for reading. Closing the store ends it.
type view struct {
	machine *machine
	task    background.Task // the work that reads it
	record  layout.Record   // the record of that state
	unread  atomic.Int64    // the last result of backlog

	mu   sync.Mutex // guards rows; taken inside store.gate
	rows *rows      // nil once closed
}

func (m *machine) view(task background.Task) (*view, error) {
	if err := m.store.acquire(); err != nil {
		return nil, err
	}
	defer m.store.release()
	r, err := m.scan()
	if err != nil {
		return nil, err
	}
	v := &view{machine: m, task: task, record: r.record, rows: r}
	m.store.views.add(v)
	return v, nil
}

// Position returns the position of the state that is read.
func (v *view) Position() Position { return v.record.Position }

// spend accounts for a read that began at the given time, and pauses. The caller holds neither mu nor the gate.
func (v *view) spend(began time.Time) {
	s := v.machine.store
	s.cfg.Budget.Spend(s.done, v.task, began)
}

// backlog returns about how many bytes are left to read. The caller holds the gate.
func (v *view) backlog() int64 {
	if !v.mu.TryLock() { // the reader may be waiting for the disk
		return v.unread.Load()
	}
	defer v.mu.Unlock()
	if v.rows == nil {
		return 0
	}
	v.unread.Store(v.rows.unread())
	return v.unread.Load()
}

// Close releases the state. Only the first call has an effect.
func (v *view) Close() error {
	s := v.machine.store
	s.gate.RLock() // even for a failed store, whose Close needs all views closed
	defer s.gate.RUnlock()
	s.views.remove(v)
	return v.drop()
}

// drop releases the state. The caller holds the gate.
func (v *view) drop() error {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.release()
}

// release is drop for a caller that holds mu.
func (v *view) release() error {
	if v.rows == nil {
		return nil
	}
	err := v.machine.store.unlessRepairable(v.rows.close()) // only the reader has to know of damage
	v.rows = nil
	if err != nil {
		return fmt.Errorf("fsm: reading shard %d: %w", v.machine.shard, err)
	}
	return nil
}

// viewSet has the open scans and streams of a store.
type viewSet struct {
	mu   sync.Mutex // guards open; no lock is taken inside it
	open map[*view]struct{}
}

func (s *viewSet) add(v *view) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.open[v] = struct{}{}
}

func (s *viewSet) remove(v *view) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.open, v)
}

func (s *viewSet) all() []*view {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Collect(maps.Keys(s.open))
}

// any reports whether a scan or a stream is open.
func (s *viewSet) any() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.open) > 0
}

// endAll closes the open scans and streams, whose readers then get fs.ErrClosed. The caller holds
// the gate.
func (s *viewSet) endAll() (err error) {
	s.mu.Lock()
	views := slices.Collect(maps.Keys(s.open))
	clear(s.open)
	s.mu.Unlock()
	for _, v := range views {
		err = errors.Join(err, v.drop())
	}
	return err
}
