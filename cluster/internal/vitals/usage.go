package vitals

import (
	"time"

	"github.com/manykv/manykv/internal/health"
	"github.com/manykv/manykv/sharding"
)

// usage is what the process has used up to a moment.
type usage struct {
	at        time.Time
	processor time.Duration
	diskBytes int64
	netBytes  uint64
	applying  map[sharding.Shard]time.Duration
}

func readUsage(cfg Config) usage {
	s := cfg.Network.Stats()
	u := usage{at: time.Now(), netBytes: s.BytesIn + s.BytesOut + s.BulkIn + s.BulkOut, applying: cfg.Replicas.Applying()}
	u.processor, u.diskBytes = processUsage()
	return u
}

func (u usage) since(before usage) health.Work {
	seconds := u.at.Sub(before.at).Seconds()
	return health.Work{
		Cores:     (u.processor - before.processor).Seconds() / seconds,
		DiskBytes: float64(u.diskBytes-before.diskBytes) / seconds,
		NetBytes:  float64(u.netBytes-before.netBytes) / seconds,
	}
}

// applyingSince returns the share of the time in which each shard was applying, if the node led it at both moments.
func (u usage) applyingSince(before usage) map[sharding.Shard]float64 {
	shares := make(map[sharding.Shard]float64)
	for s, total := range u.applying {
		if earlier, led := before.applying[s]; led {
			shares[s] = float64(total-earlier) / float64(u.at.Sub(before.at))
		}
	}
	return shares
}
