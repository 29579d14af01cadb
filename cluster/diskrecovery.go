package cluster

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"golang.org/x/time/rate"

	"github.com/manykv/manykv/cluster/internal/event"
	"github.com/manykv/manykv/cluster/internal/peer"
	"github.com/manykv/manykv/cluster/internal/replica"
	"github.com/manykv/manykv/cluster/internal/space"
	"github.com/manykv/manykv/coordinator"
	"github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/fsm"
	"github.com/manykv/manykv/internal/wait"
	"github.com/manykv/manykv/sharding"
)

// diskRecovery executes the steps that space.Recovery chooses. It makes no decisions.
type diskRecovery struct {
	*Node
	state      space.Recovery // only for the goroutine of run
	tasks      chan func()    // work for the control goroutine, which alone opens and drops replicas
	openShards chan struct{}  // closed by the step OpenShards
}

func (n *Node) newDiskRecovery() *diskRecovery {
	return &diskRecovery{
		Node: n, state: space.NewRecovery(n.margin, n.disk.Free()),
		tasks: make(chan func()), openShards: make(chan struct{}),
	}
}

// begin starts the state machine, and returns when the control goroutine may open the data shards.
func (d *diskRecovery) begin() error {
	d.start(d.run)
	tick := time.NewTicker(controlTick)
	defer tick.Stop()
	for {
		select {
		case task := <-d.tasks:
			task()
		case <-tick.C:
			if err := d.replicas.RestartAiling(d.ctx); err != nil {
				return err
			}
		case <-d.openShards:
			return d.replicas.ClosePassive() // the caller reopens them with the other data shards
		case <-d.ctx.Done():
			return context.Cause(d.ctx)
		}
	}
}

func (d *diskRecovery) run(ctx context.Context) (err error) {
	warnings := rate.Sometimes{Interval: time.Minute}
	var step space.Step
	var freed bool
	for ctx.Err() == nil {
		d.state, step = d.state.Next(d.facts(outcomeOfStep(freed, err)))
		if step.Action == space.Stop {
			return err
		}
		if err != nil {
			warnings.Do(func() { d.cfg.Logger.Warn("the space of deleted data is not free yet", "because", err) })
		}
		freed, err = d.execute(ctx, step)
	}
	return nil
}

func outcomeOfStep(freed bool, err error) space.Outcome {
	switch {
	case fsm.IsNoRoom(err):
		return space.NoRoom
	case err != nil && !fsm.IsDamage(err): // damage stops only its replicas
		return space.Failed
	case freed:
		return space.Freed
	}
	return space.Done
}

func (d *diskRecovery) facts(last space.Outcome) space.Facts {
	f := space.Facts{Now: time.Now(), Outcome: last, Disk: d.disk.Status().State, LogBytes: d.logs.Stats().Live}
	f.Cramped = d.store.CompactionsLackRoom()
	var err error
	if f.Free, err = d.disk.Unused(); err != nil {
		f.Free = d.disk.Free() // the last measurement; Disk.Run reports the error
	}
	for _, r := range d.replicas.All() {
		f.Trouble = f.Trouble || d.condition(r).InTrouble()
	}
	if m := d.peers.Map(); m != nil {
		f.Nodes = len(m.Nodes)
		f.Rank = max(slices.IndexFunc(m.Nodes, func(node sharding.Node) bool { return node.ID == d.self.Name }), 0)
	}
	return f
}

func (d *diskRecovery) execute(ctx context.Context, step space.Step) (freed bool, err error) {
	switch step.Action {
	case space.Wait:
		wait.For(ctx, step.Duration)
	case space.TruncateJournal:
		err = d.truncateJournal()
	case space.CompactAll:
		d.compact(ctx, func() { err = d.store.CompactAll(ctx) })
	case space.Reclaim:
		d.compact(ctx, func() { freed, err = d.reclaim(ctx) })
	case space.EndTransfers:
		err = d.replicas.EndInterruptedTransfers()
	case space.StartOver:
		return d.startOver(ctx)
	case space.CompactUntilFree:
		ctx, cancel := context.WithTimeout(ctx, step.Duration)
		defer cancel()
		err = d.store.CompactUntilFree(ctx, step.Bytes)
	case space.OpenPassive:
		if !d.awaitMigration(ctx) {
			return false, nil
		}
		d.cfg.Logger.Warn("no majority can replace a replica yet: the node votes in some shards, but applies nothing")
		d.onControl(ctx, func() { err = d.replicas.OpenPassive(d.peers.Map(), space.Votes) })
	case space.OpenShards:
		close(d.openShards)
	}
	return freed, err
}

// compact runs a compaction, and keeps consulting the state machine until it ends.
func (d *diskRecovery) compact(ctx context.Context, compaction func()) {
	running, end := context.WithCancel(ctx)
	var worker sync.WaitGroup
	defer worker.Wait()
	worker.Go(func() {
		defer end()
		compaction()
	})
	for wait.For(running, space.RoundPause) {
		var due bool
		d.state, due = d.state.During(d.facts(space.Done))
		if !due {
			continue
		}
		if _, err := d.startOver(ctx); err != nil && ctx.Err() == nil {
			d.fail(err)
		}
	}
}

func (d *diskRecovery) truncateJournal() error {
	if d.state.Serving() { // open replicas must take snapshots first
		d.logs.SignalIfOverLimit()
		return nil
	}
	d.cfg.Logger.Warn("the disk is full: the node truncates its journal and compacts its store " +
		"before it opens its shards")
	d.audit.Record(event.Event{Kind: event.DiskFull})
	return d.replicas.TrimJournal()
}

func (d *diskRecovery) reclaim(ctx context.Context) (freed bool, err error) {
	began := time.Now()
	bytes, err := d.store.Reclaim(ctx)
	if err != nil || bytes == 0 {
		return false, err
	}
	took := time.Since(began).Round(time.Millisecond)
	d.cfg.Logger.Info("freed the space of deleted data", "bytes", bytes, "took", took)
	return true, nil
}

// startOver has the control goroutine drop the first candidate that the other nodes can replace.
func (d *diskRecovery) startOver(ctx context.Context) (dropped bool, err error) {
	candidates := space.Candidates(d.describeReplicas(), d.disk.Deficit())
	if d.state.Serving() { // a flush without room can stop the node, so risk it only for a real drop
		for len(candidates) > 0 && !d.replicas.Replaceable(ctx, candidates[0].Shard) {
			candidates = candidates[1:]
		}
	}
	if len(candidates) == 0 {
		return false, nil
	}
	if d.state.Serving() { // a drop flushes, and the control goroutine must not wait long for room
		if err := d.store.Flush(); err != nil {
			return false, err
		}
	}
	d.onControl(ctx, func() { dropped, err = d.dropFirst(ctx, candidates) })
	return dropped, err
}

// onControl has the control goroutine run a task and waits for it, unless ctx ends before it begins.
func (d *diskRecovery) onControl(ctx context.Context, task func()) {
	done := make(chan struct{})
	run := func() {
		defer close(done)
		task()
	}
	select {
	case d.tasks <- run:
		<-done
	case <-ctx.Done():
	}
}

func (d *diskRecovery) dropFirst(ctx context.Context, candidates []space.Replica) (dropped bool, err error) {
	for _, r := range candidates {
		dropped, err = d.replicas.StartOver(ctx, r.Shard)
		if dropped {
			d.cfg.Logger.Warn("a replica had no room to catch up, and starts over", "shard", r.Shard, "bytes", r.Bytes)
		}
		if dropped || err != nil {
			break
		}
	}
	return dropped, err
}

// condition returns the condition of an open replica.
func (n *Node) condition(r *replica.Replica) space.Condition {
	switch {
	case r.SnapshotTooLarge():
		return space.SnapshotTooLarge
	case n.room.Paused(r.Shard()) != nil:
		return space.Paused
	case r.Joining():
		return space.Rebuilding
	}
	return space.Healthy
}

// describeReplicas returns the data shards that the map places on this node, or that it has a log
// of.
func (d *diskRecovery) describeReplicas() (replicas []space.Replica) {
	m, logs := d.peers.Map(), d.logs.Shards()
	if m == nil {
		return nil
	}
	var shards []sharding.Shard
	others := make(map[sharding.NodeID]bool)
	for i := range m.Groups {
		if g := &m.Groups[i]; d.replicas.Placed(m, g) || slices.Contains(logs, uint32(g.Shard)) {
			shards = append(shards, g.Shard)
			for _, id := range g.Replicas {
				others[id] = true
			}
		}
	}
	delete(others, d.self.Name)
	newest := d.newestReplicas(others)
	sizes, err := d.store.ShardSizes(shards)
	for i, shard := range shards {
		r := space.Replica{Shard: shard}
		switch open := d.replicas.Get(shard); { // a passive replica stays, because other nodes need its vote
		case open != nil && d.state.Serving():
			r.Condition = d.condition(open)
		case open == nil && !d.state.Serving(): // it has no room to apply its log
			r.Condition = space.Unusable
		}
		if other, known := newest[shard]; err == nil && (known || r.Condition == space.Unusable) {
			r.Bytes, r.PeerBytes = int64(sizes[i]), int64(other.Bytes)
		}
		replicas = append(replicas, r)
	}
	return replicas
}

// newestReplicas returns, for each shard of these nodes, the status of the replica that has applied
// the most.
func (n *Node) newestReplicas(nodes map[sharding.NodeID]bool) map[sharding.Shard]coordinator.ShardStatus {
	ctx, cancel := context.WithTimeout(n.ctx, peer.CallTimeout)
	defer cancel()
	var mu sync.Mutex
	newest := make(map[sharding.Shard]coordinator.ShardStatus)
	wait.Each(maps.All(nodes), func(id sharding.NodeID, _ bool) {
		status, err := peer.DecodeStatus(n.peers.Call(ctx, id, wire.MethodStatus, nil))
		if err != nil {
			return
		}
		mu.Lock()
		defer mu.Unlock()
		for _, s := range status.Shards {
			if s.Applied > newest[s.Shard].Applied {
				newest[s.Shard] = s
			}
		}
	})
	return newest
}
