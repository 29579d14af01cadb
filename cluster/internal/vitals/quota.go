package vitals

import (
	"io/fs"
	"log/slog"
	"runtime"
	"sync"
	"time"

	"github.com/manykv/manykv/internal/host/cgroup"
)

// quotaInterval is how often the CPU quota is read, because a container can be resized while it runs.
const quotaInterval = 30 * time.Second

// cpuQuota follows the CPU quota of the process.
type cpuQuota struct {
	root   fs.FS
	logger *slog.Logger

	mu     sync.Mutex // guards the fields below
	cores  float64    // 0 if there is no quota, or it is unknown
	readAt time.Time  // when cores was read
	failed bool       // an error has been logged
}

// maxCores returns how many cores the process may use. GOMAXPROCS alone would overstate that: Go rounds a quota up,
// to at least 2.
func (q *cpuQuota) maxCores() float64 {
	q.mu.Lock()
	defer q.mu.Unlock()
	if time.Since(q.readAt) >= quotaInterval {
		q.read()
	}
	threads := float64(runtime.GOMAXPROCS(0))
	if q.cores == 0 {
		return threads
	}
	return min(q.cores, threads)
}

func (q *cpuQuota) read() {
	cores, err := cgroup.CPUs(q.root)
	if err != nil && !q.failed {
		q.failed = true
		q.logger.Info("the CPU quota is unknown; health checks assume that there is none", "error", err)
	}
	q.cores, q.readAt = cores, time.Now()
}
