package background

import "time"

const (
	// recentIntervals is about how many intervals TaskStats.Share covers.
	recentIntervals = 12
	// minShare is the share below which a task counts as idle.
	minShare = 0.0005
)

// Stats describes a budget.
type Stats struct {
	Limit    float64 // in workers; 0 if there is none
	Limiting bool    // a task has paused in the last seconds
	Tasks    []TaskStats
}

// TaskStats describes one task.
type TaskStats struct {
	Task           Task
	Worked, Waited time.Duration // totals since the node started
	Share          float64       // the fraction of the last seconds in which it worked; above 1 if it works in parallel
	Backlog        int64         // about how many bytes it has yet to process
}

func (s *TaskStats) noteInterval(workers float64) {
	s.Share += (workers - s.Share) / recentIntervals
	if s.Share < minShare {
		s.Share = 0
	}
}

// SetBacklog records how many bytes a task has yet to process. It does not affect the task's share.
func (b *Budget) SetBacklog(t Task, bytes int64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.tasks[t].stats.Backlog = bytes
}

// Stats returns the limit, and the statistics of all tasks in their order.
func (b *Budget) Stats() Stats {
	b.mu.Lock()
	defer b.mu.Unlock()
	s := Stats{Limit: b.limiter.limit(), Tasks: make([]TaskStats, taskCount)}
	for t := range taskCount {
		s.Tasks[t] = b.tasks[t].stats
		s.Tasks[t].Task = t
		s.Limiting = s.Limiting || time.Since(b.tasks[t].paused) < recentIntervals*interval
	}
	return s
}
