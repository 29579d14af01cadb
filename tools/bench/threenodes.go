package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"
)

// threeNodesMemory lets each of three nodes cache the default data set, as each Valkey replica holds it.
const threeNodesMemory = "4GiB"

// etcdShare divides the number of keys for etcd, which would take longer to load than the other stores take to measure.
const etcdShare = 10

// threeNodesOps are the operations in the order of measurement: reads before writes change the
// tables, and deletions last.
var threeNodesOps = list{"get-many", "get", "set", "mixed", "half", "set-many", "delete-many"}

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
	for _, name := range o.available(r, "manykv", "valkey", "redis", "etcd") {
		if ctx.Err() != nil {
			break
		}
		if name != "manykv" && !slices.ContainsFunc(threeNodesOps, o.rows.has) {
			continue
		}
		own := o
		if name == "etcd" {
			own.keys = max(1, o.keys/etcdShare)
			r.note(fmt.Sprintf("etcd has only %s keys and a short `set-many` of %v, which favours it.", thousands(float64(own.keys)), o.writeDuration))
		}
		s, err := openSubject(ctx, &own, name, nodes)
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
	if err := s.fill(ctx); err != nil {
		return err
	}
	maxCallers := slices.Max(callers)
	if err := s.warmUp(ctx, maxCallers); err != nil {
		return err
	}
	leader := s.name == "manykv" && s.o.rows.has("leader")
	for _, op := range threeNodesOps {
		if !s.o.rows.has(op) {
			continue
		}
		counts := callers
		if op == "get-many" {
			counts = appendNew(slices.Clone(callers), 1)
		}
		for i, n := range counts {
			if err := s.measureCell(ctx, r, op, n); err != nil {
				return err
			}
			if op == "delete-many" && (i < len(callers)-1 || leader) {
				if err := s.restore(ctx); err != nil {
					return err
				}
			}
		}
		if s.name == "manykv" && s.o.rows.has("batches") && (op == "get-many" || op == "set-many") {
			if err := s.measureBatches(ctx, r, op); err != nil {
				return err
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
	if op == "set-many" && s.name != "etcd" {
		return s.measureSustained(ctx, r, callers)
	}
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
	leads := make([]float64, len(s.http))
	for i, addr := range s.http {
		if leads[i], err = metric(ctx, addr, "manykv_shard_leader"); err != nil {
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
	r.note(fmt.Sprintf("The row with new leaders is measured %s after a node was killed, on the two others; it is %s times the rate just before.",
		s.o.recoveryWindow(), rounded(after.KeysPerSec/before.KeysPerSec, ratioDigits)))
	progress("%-7s with new leaders ÷ just before: %.2f", s.name, after.KeysPerSec/before.KeysPerSec)
	return nil
}
