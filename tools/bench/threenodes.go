package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/manykv/manykv/internal/benchload"
)

// threeNodesMemory lets each of three nodes cache the default data set, as each Valkey replica holds it.
const threeNodesMemory = "4GiB"

// threeNodesOps are the operations in the order of measurement: reads before writes change the
// tables, and deletions last.
var threeNodesOps = list{"get-many", "get", "mixed", "half", "set-many", "set", "delete-many"}

// compareThreeNodes measures replicated stores, one after the other. If one fails, it continues with the next.
func compareThreeNodes(ctx context.Context, o options, r *report) error {
	if !slices.ContainsFunc(threeNodesOps, o.rows.has) && !o.rows.has("leader") {
		return nil
	}
	callers, err := o.callerCounts()
	if err != nil {
		return err
	}
	o.withMemory(threeNodesMemory)
	o.writeDuration /= 2 // three nodes write three times to the same disk
	r.WriteSeconds = o.writeDuration.Seconds()
	r.note(o.memoryNote())
	if o.stores.has("valkey") && !installed(o.valkey) && installed(o.redis) {
		o.stores = append(slices.Clone(o.stores), "redis")
	}
	var errs []error
	for _, name := range o.available(r, "manykv", "etcd", "valkey", "redis") {
		if ctx.Err() != nil {
			break
		}
		if name != "manykv" && !slices.ContainsFunc(threeNodesOps, o.rows.has) {
			continue
		}
		s, err := openSubject(ctx, &o, name, nodes)
		if err == nil {
			r.addVersion(s.version)
			err = errors.Join(s.measureReplicated(ctx, r, callers), s.remove())
		}
		if err != nil {
			progress("%v", err)
		}
		errs = append(errs, err)
	}
	return errors.Join(errs...)
}

func (s *subject) measureReplicated(ctx context.Context, r *report, callers []int) error {
	if _, err := s.fill(ctx, fillCallers, new(benchload.Seen)); err != nil {
		return err
	}
	maxCallers := slices.Max(callers)
	if err := s.warmUp(ctx, maxCallers); err != nil {
		return err
	}
	leader := s.name == "manykv" && s.o.rows.has("leader")
	for _, op := range threeNodesOps {
		for i, n := range callers {
			if !s.o.rows.has(op) {
				break
			}
			if err := s.measureCell(ctx, r, op, n); err != nil {
				return err
			}
			if op == "delete-many" && (i < len(callers)-1 || leader || s.o.keep != "") {
				if err := s.restore(ctx); err != nil {
					return err
				}
			}
		}
	}
	if leader {
		return s.measureFailover(ctx, r, maxCallers)
	}
	return nil
}

// measureCell measures reads once in each round, and writes once.
func (s *subject) measureCell(ctx context.Context, r *report, op string, callers int) error {
	if op != "get-many" && op != "get" {
		got, err := s.measureWrites(ctx, op, callers)
		if err == nil {
			r.addCell(s.name, callers, 0, got)
		}
		return err
	}
	for round := range s.o.rounds {
		got, err := s.measure(ctx, op, callers, s.o.duration)
		if err != nil {
			return err
		}
		r.addCell(s.name, callers, round, got)
	}
	return nil
}

// measureFailover kills the manykv node that leads the most shards, and measures how quickly reads recover.
func (s *subject) measureFailover(ctx context.Context, r *report, callers int) error {
	before, err := s.measure(ctx, "get-many", callers, s.o.warmUp)
	if err != nil {
		return err
	}
	leads := make([]float64, len(s.urls))
	for i, url := range s.urls {
		if leads[i], err = metric(ctx, url, "manykv_shard_leader"); err != nil {
			return err
		}
	}
	killed := time.Now()
	if err := s.kill(slices.Index(leads, slices.Max(leads))); err != nil {
		return err
	}
	after, err := s.measureRecovery(ctx, callers, killed)
	if err != nil {
		return err
	}
	after.Op = "get-many, new leaders"
	r.addCell(s.name, callers, 0, after)
	r.note(fmt.Sprintf("The row with new leaders is measured %s after a node was killed, on the two others; it is %.2f times the rate just before.",
		s.o.recoveryWindow(), after.KeysPerSec/before.KeysPerSec))
	progress("%-7s with new leaders ÷ just before: %.2f", s.name, after.KeysPerSec/before.KeysPerSec)
	return nil
}
