//go:build linux

package testbed

import (
	"context"
	"time"

	"github.com/manykv/manykv/coordinator"
	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/internal/wait"
	"github.com/manykv/manykv/jepsen/check"
)

// Sample is what the promise about recoveries depends on, at one time.
type Sample struct {
	Begin, End int64
	// Promised is set if every shard had a working majority, in a cluster with the format that the promise needs.
	Promised  bool
	RoundTrip time.Duration // to the slowest node, including its wait for a processor
	Sync      time.Duration // on the slowest disk
}

// sampleWhile takes a sample whenever due is raised, until ctx ends.
func (p *Prober) sampleWhile(ctx context.Context, due wait.Flag) {
	for wait.For(ctx, probeTime/2) {
		select {
		case <-due:
		case <-ctx.Done():
			return
		}
		s := p.sample(ctx)
		p.mu.Lock()
		p.samples = append(p.samples, s)
		p.mu.Unlock()
	}
}

func (p *Prober) sample(ctx context.Context) Sample {
	const roundTrips = 2 // the client fetches the map first
	s := Sample{Begin: p.Now()}
	answers, _ := p.Admin.Status(ctx) // without answers, there is no quorum
	s.End = p.Now()
	s.RoundTrip = time.Duration(s.End-s.Begin) / roundTrips

	var nodes []coordinator.NodeStatus
	for _, a := range answers {
		if a.Err == nil && a.Status.ClusterVersion >= codec.BeatsVersion {
			nodes = append(nodes, *a.Status)
			s.Sync = max(s.Sync, time.Duration(a.Status.SyncSeconds*float64(time.Second)))
		}
	}
	s.Promised = check.CoverAllSlots(check.QuorumSlots(nodes))
	return s
}
