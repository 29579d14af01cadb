package vitals

import (
	"context"
	"errors"
	"math"
	"os"
	"sync/atomic"
	"time"

	"github.com/manykv/manykv/internal/health"
	"github.com/manykv/manykv/internal/host/durable"
	"github.com/manykv/manykv/internal/testhook/simhost"
	"github.com/manykv/manykv/internal/wait"
)

const (
	// fastSync is a duration so short that a second opinion could change no verdict.
	fastSync = health.MinDelay / 4
	// hangingSync is a duration so long that samples do not wait for the end of the measurement.
	hangingSync = health.SampleInterval / 2
	// syncAttempts is how many syncs in a row must be slow. One may merely wait behind a large write.
	syncAttempts = 3
	// probeBytes is one block, which the file system can overwrite without reading it.
	probeBytes = 4096
)

// diskProbe measures how fast the disk can sync. The journal's syncs do that for free while they
// are fast. Slow ones may only be large, and an idle node has none, so then it syncs a small file.
type diskProbe struct {
	journal mean                      // the journal's syncs since the last measurement
	fastest atomic.Int64              // the result of the last measurement, in nanoseconds
	began   atomic.Pointer[time.Time] // the start of the sync in progress; nil if there is none
}

func (p *diskProbe) run(ctx context.Context, d disk) {
	for range wait.Every(ctx, health.SampleInterval) {
		fastest, written := p.journal.take()
		if !written {
			fastest = math.MaxInt64
		}
		for i := 0; i < syncAttempts && fastest > fastSync && ctx.Err() == nil; i++ {
			began := time.Now()
			p.began.Store(&began)
			_ = d.Sync() // the stores deal with a full or broken disk when their own writes fail
			fastest = min(fastest, time.Since(began))
			if fastest > hangingSync { // the other attempts may take many samples
				p.fastest.Store(int64(fastest))
			}
			p.began.Store(nil)
		}
		if ctx.Err() == nil {
			p.fastest.Store(int64(fastest))
		}
	}
}

// delay returns the last measurement, or the age of a sync that hangs.
func (p *diskProbe) delay() time.Duration {
	if began := p.began.Load(); began != nil && time.Since(*began) > hangingSync {
		return time.Since(*began)
	}
	return time.Duration(p.fastest.Load())
}

// ProbeFile is the file with which a node measures its disk.
type ProbeFile struct {
	Path      string
	Simulated simhost.Disk // nil in production
}

// Sync overwrites and syncs the first block of the file, which it creates if necessary.
func (p ProbeFile) Sync() error {
	if p.Simulated != nil {
		p.Simulated.BeforeSync()
		return nil
	}
	f, err := os.OpenFile(p.Path, os.O_WRONLY|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}
	if _, err = f.Write(make([]byte, probeBytes)); err == nil {
		err = durable.SyncData(f) // as the journal does
	}
	return errors.Join(err, f.Close())
}
