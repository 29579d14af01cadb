package cluster

import (
	"context"
	"time"

	"github.com/manykv/manykv/internal/health"
	"github.com/manykv/manykv/internal/wait"
)

// restartGrace is how long a member must have run again before it gets new replicas. Most causes of a
// crash strike again sooner.
const restartGrace = 10 * time.Second

// startRecord says how far the cluster can rely on a new process; see health.CrashProbation.
type startRecord struct {
	crashes       int // the processes just before this one that crashed soon after their start
	probationEnds time.Time
	graceEnds     time.Time // zero for a node that was no member before
}

// status returns the fields of coordinator.NodeStatus with these names.
func (s *startRecord) status() (crashes int, justRestarted bool) {
	if time.Now().Before(s.probationEnds) {
		crashes = s.crashes
	}
	return crashes, time.Now().Before(s.graceEnds)
}

// recordStart counts this process as crashed, until it has run for a while or is closed.
func (n *Node) recordStart() {
	crashes, err := n.dir.CountStart()
	if err != nil {
		n.cfg.Logger.Warn("a crash loop of this node would go unnoticed", "error", err)
	}
	stableAfter := health.StableAfter(n.cfg.HealAfter)
	n.lastStart = startRecord{crashes: crashes, probationEnds: time.Now().Add(health.CrashProbation(crashes, n.cfg.HealAfter))}
	if n.dir.Founded() != nil {
		n.lastStart.graceEnds = time.Now().Add(min(restartGrace, stableAfter))
	}
	n.background(func(ctx context.Context) {
		wait.For(ctx, stableAfter)
		if n.Err() != nil {
			return
		}
		if err := n.dir.ForgetCrashes(); err != nil {
			n.cfg.Logger.Warn("the next start will count this process as crashed", "error", err)
		}
	})
}
