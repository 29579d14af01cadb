package main

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"
)

// service collects the calls of a serviceJob.
type service struct {
	process *jobProcess
	reader  sync.WaitGroup

	mu    sync.Mutex // guards the fields below
	calls serviceCalls
	err   error // why no more calls arrive
}

// startService returns when the first call has ended. The caller must call stop.
func startService(ctx context.Context, p policy, j *serviceJob) (*service, error) {
	process, err := startJob(ctx, p, job{Service: j})
	if err != nil {
		return nil, err
	}
	s := &service{process: process}
	if !s.receive() {
		process.kill()
		return nil, s.err
	}
	s.reader.Go(func() {
		for s.receive() {
		}
	})
	return s, nil
}

func (s *service) receive() bool {
	var c serviceCall
	err := s.process.out.Decode(&c)
	s.mu.Lock()
	defer s.mu.Unlock()
	if err != nil {
		s.err = fmt.Errorf("the service has ended: %w", err)
		return false
	}
	s.calls = append(s.calls, c)
	return true
}

func (s *service) stop() {
	s.process.kill()
	s.reader.Wait()
}

// between returns the calls that were due in a period, once they have all ended.
func (s *service) between(ctx context.Context, from, to time.Time) (serviceCalls, error) {
	for {
		s.mu.Lock()
		calls, err := s.calls, s.err
		s.mu.Unlock()
		if !calls[len(calls)-1].Due.Before(to) {
			return calls[calls.indexAt(from):calls.indexAt(to)], nil
		}
		if err != nil {
			return nil, err
		}
		if err := pause(ctx, askEvery); err != nil {
			return nil, err
		}
	}
}

// serviceCalls are calls in the order in which they were due.
type serviceCalls []serviceCall

func (all serviceCalls) indexAt(t time.Time) int {
	i, _ := slices.BinarySearchFunc(all, t, func(c serviceCall, t time.Time) int { return c.Due.Compare(t) })
	return i
}

func (all serviceCalls) failures() serviceCalls {
	return slices.DeleteFunc(slices.Clone(all), func(c serviceCall) bool { return c.Error == "" })
}

// percentile returns a percentile of the writes or of the reads, in ms; 0 if there are none. A failed call counts
// with the whole timeout, because quick refusals would otherwise improve the result.
func (all serviceCalls) percentile(percent int, writes bool) float64 {
	var times []time.Duration
	for _, c := range all {
		if c.Error != "" {
			c.Took = serviceTimeout
		}
		if c.Write == writes {
			times = append(times, c.Took)
		}
	}
	if len(times) == 0 {
		return 0
	}
	slices.Sort(times)
	return times[len(times)*percent/100].Seconds() * 1000
}

const readsLabel = "p99 of reads, ms"

// calls records the figures of the service. They include ratios to the quiet calls, if there are any.
func (record recorder) calls(all, quiet serviceCalls) {
	failed := all.failures()
	record("calls", float64(len(all)))
	record(failedLabel, float64(len(failed)))
	if len(failed) > 0 {
		progress("the first failure: %s", failed[0].Error)
		record("until no call fails, s", failed[len(failed)-1].Due.Sub(all[0].Due).Seconds())
	}
	record.latency("reads", false, all, quiet)
	record.latency("writes", true, all, quiet)
}

// latency records the times of the writes or of the reads, if there are any.
func (record recorder) latency(kind string, writes bool, all, quiet serviceCalls) {
	p99 := all.percentile(99, writes)
	if p99 == 0 {
		return
	}
	record("median of "+kind+", ms", all.percentile(50, writes))
	record("p99 of "+kind+", ms", p99)
	if usual := quiet.percentile(99, writes); usual > 0 {
		record("p99 of "+kind+" ÷ quiet", p99/usual)
	}
}
