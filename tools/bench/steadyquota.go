package main

import (
	"context"
	"fmt"
	"syscall"
	"time"

	"github.com/manykv/manykv/internal/wait"
)

// quotaPeriod is the default period of Linux's CPU quotas, and quotaTick is about as fine as their enforcement.
const quotaPeriod, quotaTick = 100 * time.Millisecond, 4 * time.Millisecond

// quotaJob imitates a container's CPU limit: it stops each process that has used its share of a period, until the next.
// Unlike a real limit, the processes cannot read it from their cgroup.
type quotaJob struct {
	Pids  []int
	Cores float64
}

func (j *quotaJob) run(ctx context.Context) error {
	quotas := make([]quota, len(j.Pids))
	for wait.For(ctx, quotaTick) {
		used, err := processCPU(j.Pids)
		if err != nil {
			return err
		}
		for i, pid := range j.Pids {
			q := &quotas[i]
			wasExhausted := q.exhausted
			q.update(time.Now(), used[i], j.Cores)
			if q.exhausted == wasExhausted {
				continue
			}
			signal := syscall.SIGCONT
			if q.exhausted {
				signal = syscall.SIGSTOP
			}
			if err := syscall.Kill(pid, signal); err != nil {
				return fmt.Errorf("signal process %d: %w", pid, err)
			}
		}
	}
	return nil
}

// quota is the account of one process. An overrun counts against the next period, and unused time is lost.
type quota struct {
	periodEnd time.Time
	allowed   time.Duration // the total CPU time that the process may have used by periodEnd
	exhausted bool
}

func (q *quota) update(now time.Time, used time.Duration, cores float64) {
	if q.periodEnd.IsZero() {
		q.periodEnd, q.allowed = now, used
	}
	for !now.Before(q.periodEnd) {
		q.periodEnd = q.periodEnd.Add(quotaPeriod)
		q.allowed = min(q.allowed, used) + time.Duration(cores*float64(quotaPeriod))
	}
	q.exhausted = used >= q.allowed
}
