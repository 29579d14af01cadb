//go:build linux

package testbed

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/internal/wait"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

const (
	// probeKeys is how many keys a probe writes: one in each of as many equal ranges of slots.
	probeKeys = 128
	// MinProbedSlots is the number of slots that a shard needs to be sure to have one of these keys.
	MinProbedSlots = 2 * sharding.Slots / probeKeys
	// probeTime is the timeout of a probe. A write to a dead or paused leader only ends
	// with its timeout, and a long one would hide that another node has taken over
	// meanwhile.
	probeTime = 500 * time.Millisecond
	// patientProbeTime is the timeout of the probes that keep a slow cluster from being taken for a stuck one.
	patientProbeTime = 20 * time.Second
	// probePause is the pause between two probes.
	probePause = 25 * time.Millisecond
)

// Prober repeatedly writes to all shards in one call, and records when that
// succeeded.
type Prober struct {
	Bucket *client.Bucket
	Now    func() int64   // the clock of the records; only Run needs it
	Admin  *client.Client // if set, Run samples the nodes while probes fail

	once  sync.Once // sets pairs
	pairs []kv.Pair

	mu        sync.Mutex // guards the fields below
	succeeded []int64
	probes    []Probe
	samples   []Sample
}

// Probe is a write that has reached all shards.
type Probe struct{ Begin, End int64 }

// Run probes until ctx ends. While quick probes fail, it also starts patient ones, and samples the nodes.
func (p *Prober) Run(ctx context.Context) {
	var all sync.WaitGroup
	defer all.Wait()
	failing := wait.NewFlag()
	if p.Admin != nil {
		all.Go(func() { p.sampleWhile(ctx, failing) })
	}

	var lastPatient time.Time
	for range wait.Every(ctx, probePause) {
		if p.probe(ctx, probeTime) == nil {
			p.mu.Lock()
			p.succeeded = append(p.succeeded, p.Now())
			p.mu.Unlock()
			continue
		}

		failing.Raise()
		if time.Since(lastPatient) >= probeTime {
			lastPatient = time.Now()
			all.Go(func() { _ = p.probe(ctx, patientProbeTime) }) // only a success is recorded
		}
	}
}

// Records returns all probes that have succeeded, by their end, and the samples, in order.
func (p *Prober) Records() ([]Probe, []Sample) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.Clone(p.probes), slices.Clone(p.samples)
}

// Succeeded returns when the quick probes of Run succeeded, sorted.
func (p *Prober) Succeeded() []int64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.Clone(p.succeeded)
}

// Await waits until a write that began after the call has reached all shards. When ctx ends,
// it returns the last failure.
func (p *Prober) Await(ctx context.Context) error {
	ctx, stop := context.WithCancel(ctx)
	defer stop()

	// Quick probes notice a new leader at once. A patient one keeps a slow cluster from being taken for a stuck one.
	errs := make([]error, 2)
	wait.Each(slices.All([]time.Duration{probeTime, patientProbeTime}), func(i int, within time.Duration) {
		errs[i] = p.probe(ctx, within)
		for errs[i] != nil && wait.For(ctx, probePause) {
			errs[i] = p.probe(ctx, within)
		}
		stop()
	})

	if slices.Contains(errs, nil) {
		return nil
	}
	return fmt.Errorf("not every shard accepts writes: %w", errs[1])
}

// AwaitQuick waits until Run has completed a probe that began after the call, or until ctx ends.
func (p *Prober) AwaitQuick(ctx context.Context) {
	want := p.successes() + 2 // the next one may have begun already
	for p.successes() < want {
		if !wait.For(ctx, probePause) {
			return
		}
	}
}

func (p *Prober) successes() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return len(p.succeeded)
}

func (p *Prober) probe(ctx context.Context, within time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, within)
	defer cancel()
	p.once.Do(func() {
		_, bucket := p.Bucket.ID()
		p.pairs = probePairs(bucket)
	})
	if p.Now == nil {
		return p.Bucket.SetMany(ctx, p.pairs)
	}

	began := p.Now()
	if err := p.Bucket.SetMany(ctx, p.pairs); err != nil {
		return err
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.probes = append(p.probes, Probe{began, p.Now()})
	return nil
}

// probePairs returns pairs that are spread evenly over the slots.
func probePairs(bucket uint64) []kv.Pair {
	pairs := make([]kv.Pair, probeKeys)
	for i, found := 0, 0; found < probeKeys; i++ {
		key := fmt.Sprintf("probe-%d", i)
		if at := int(sharding.SlotOf(sharding.HashString(bucket, key))) * probeKeys / sharding.Slots; pairs[at].Key == "" {
			pairs[at] = kv.Pair{Key: key, Value: []byte("x")}
			found++
		}
	}
	return pairs
}
