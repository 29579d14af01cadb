//go:build linux

package jepsen

import (
	"context"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/manykv/manykv/internal/wait"
	"github.com/manykv/manykv/jepsen/nemesis"
	"github.com/manykv/manykv/jepsen/testbed"
)

// callsPerFault limits the faults of a run. On a busy machine, a cluster may not recover between two
// faults, so its clients would never finish if the faults went on.
const callsPerFault = 500

// faultedWork is a workload for underFaults.
type faultedWork struct {
	run   func(ctx, running context.Context) error // returns when it has made its calls and running has ended
	calls int                                      // the minimum number of calls
	begun func() bool                              // reports whether clients are making calls
	hit   func() bool                              // reports whether the faults have had the effect to be tested
}

// underFaults injects faults while a workload runs. The workload begins before the first fault, and
// continues at least until the cluster has recovered from one that hit it.
func (h *harness) underFaults(injector *nemesis.Nemesis, w faultedWork) (faults []nemesis.Record, err error) {
	const poll = 20 * time.Millisecond
	prober := &testbed.Prober{Bucket: h.routed().Bucket}
	all, ctx := errgroup.WithContext(h.t.Context())
	running, mayEnd := context.WithCancel(ctx)
	defer mayEnd()
	injecting, stopFaults := context.WithCancel(ctx)
	defer stopFaults()
	await := func(holds func() bool) {
		for range wait.Every(injecting, poll) {
			if holds() {
				return
			}
		}
	}
	injected := func() int {
		n, _ := injector.Progress()
		return n
	}
	all.Go(func() error {
		defer stopFaults()
		return w.run(ctx, running)
	})
	all.Go(func() (err error) {
		await(w.begun)
		faults, err = injector.Run(injecting)
		return err
	})
	all.Go(func() error {
		defer stopFaults()
		await(func() bool { return injected() >= max(1, w.calls/callsPerFault) && w.hit() })
		return nil
	})
	all.Go(func() error {
		defer mayEnd()
		await(func() bool { return injected() > 0 && w.hit() })
		healing, cancel := context.WithTimeout(ctx, waitLimit)
		defer cancel()
		return prober.Await(healing)
	})
	err = all.Wait()
	return faults, err
}
