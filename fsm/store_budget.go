package fsm

import (
	"time"

	"github.com/manykv/manykv/fsm/internal/pebblefs"
	"github.com/manykv/manykv/internal/background"
)

// This file connects Pebble's work to Config.Budget, and estimates the backlogs of the store's tasks.

// urgencyPoll is how often a pausing flush or compaction checks whether it has become urgent.
const urgencyPoll = 5 * time.Millisecond

func (s *Store) tablePacer() pebblefs.Pacer {
	budget := s.cfg.Budget
	return pebblefs.Pacer{
		ShortQueue: budget.Protecting,
		Spend: func(began time.Time, forFlush bool) {
			task, urgency := background.Flush, s.flushUrgency
			if !forFlush {
				task, urgency = background.Compaction, s.compactions.Urgency
			}
			budget.SetUrgency(task, urgency())
			due := time.Now().Add(budget.Charge(task, time.Since(began)))
			for time.Now().Before(due) && urgency() < 1 && s.done.Err() == nil {
				time.Sleep(min(time.Until(due), urgencyPoll))
			}
		},
	}
}

// flushUrgency is 1 if anything waits for a flush, or soon will.
func (s *Store) flushUrgency() float64 {
	if s.buffers.waiters.Load() > 0 || s.buffers.tight.Within(time.Second) || s.stalled.IsSet() || s.cfg.DiskLow() {
		return 1
	}
	return 0
}

// measureBacklogs is called once a second. It reads nothing from the disk unless a task is behind.
func (ds *diskSpace) measureBacklogs() {
	var expiry int64
	for _, d := range ds.registry.intactData() {
		expiry += d.measureExpiry() // it acquires the store itself
	}
	if ds.acquire() != nil {
		return
	}
	defer ds.release()
	m := ds.db.Metrics()
	ds.compactions.NoteLayers(int(m.Levels[0].Sublevels))
	backlogs := map[background.Task]int64{
		background.Flush: 0, background.Compaction: 0,
		background.Expiry: expiry, background.Indexes: 0, background.Transfer: 0, background.Backup: 0,
	}
	if m.Flush.NumInProgress > 0 {
		backlogs[background.Flush] = ds.unflushedBytes(m)
	}
	if m.Compact.NumInProgress > 0 { // otherwise, the debt is what Pebble leaves in the first levels for good
		backlogs[background.Compaction] = int64(m.Compact.EstimatedDebt)
	}
	urgency := 0.0
	for _, d := range ds.registry.intactData() {
		urgency = max(urgency, d.arrears.debt.urgency())
		backlogs[background.Indexes] += d.indexBacklog()
	}
	ds.cfg.Budget.SetUrgency(background.Expiry, urgency)
	for _, v := range ds.views.all() {
		backlogs[v.task] += v.backlog()
	}
	for task, bytes := range backlogs {
		ds.cfg.Budget.SetBacklog(task, bytes)
	}
}

// indexBacklog returns the size of the buckets whose index is incomplete, or that of the first few.
func (d *Data) indexBacklog() (bytes int64) {
	if !d.unreviewed.Load() {
		return 0
	}
	left := 16 // each costs several seeks
	for _, o := range *d.state.Orders() {
		if left > 0 && o.Ordered && !d.Indexed(o.Bucket) {
			bytes += d.store.estimate(d.state.Area().Pairs(o.Bucket))
			left--
		}
	}
	return bytes
}
