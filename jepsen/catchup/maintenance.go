//go:build linux

package catchup

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/manykv/manykv/internal/wait"
	"github.com/manykv/manykv/jepsen/testbed"
	"github.com/manykv/manykv/sharding"
)

const (
	memoryMiB = 1024
	// healMargin is how much longer heal_after is than a restart's absence, so that a restarting node is not lost.
	healMargin = 30 * time.Second
	// smallWrites is the number of blocks of small pairs that are written per second, and read.
	smallWrites = 20
	// largeBlocks are overwritten at WriteMB, since small pairs would take all CPU time before they filled a journal.
	largeBlocks = 64
)

// maintenance does what operators do to a cluster with far more data than memory, under writes and reads.
func maintenance(ctx context.Context, c Config) ([]Row, error) {
	setup := testbed.Setup{Spares: 1, HealAfter: c.Away + healMargin, Env: []string{fmt.Sprintf("MANYKV_MEMORY=%dMiB", memoryMiB)}}
	return c.measure(ctx, setup, func(r *run, ctx context.Context) error { return (&operator{run: r}).maintain(ctx) })
}

// operator is the scenario maintenance in progress.
type operator struct {
	*run
	peak float64 // the most memory that any node has had, in bytes
}

func (o *operator) maintain(ctx context.Context) error {
	began := time.Now()
	pairs, err := o.load(ctx, small, o.Pairs/small.blockKeys)
	if err != nil {
		return err
	}
	took := time.Since(began)
	o.report(detail(fmt.Sprintf("load of %d pairs of %d bytes", pairs.pairs(), keyBytes+small.valueBytes),
		"%.0f pairs/s: %s", float64(pairs.pairs())/took.Seconds(), throughput(pairs.bytes(), took)))
	bulk, err := o.load(ctx, large, largeBlocks)
	if err != nil {
		return err
	}
	smallLoad := o.startSteady(ctx, pairs, smallWrites)
	largeLoad := o.startSteady(ctx, bulk, float64(o.WriteMB*mb)/float64(large.blockBytes()))
	began = time.Now()
	if err := o.changeNodes(ctx); err != nil {
		return err
	}
	o.reportCalls(small, smallLoad.stop(), began)
	o.reportCalls(large, largeLoad.stop(), began)
	if err := o.verify(ctx, pairs, bulk); err != nil {
		return err
	}
	if err := o.notePeak(o.Nodes[1], o.Nodes[2], o.Spares[0]); err != nil {
		return err
	}
	o.report(atMost("peak resident memory of any node", "%.0f MiB", o.peak/(1<<20), memoryMiB))
	return nil
}

// changeNodes restarts each node, adds the spare one and loses the first.
func (o *operator) changeNodes(ctx context.Context) error {
	if err := o.awaitHealthy(ctx); err != nil {
		return err
	}
	for i, node := range o.Nodes {
		if err := o.reboot(ctx, node, o.Nodes[(i+1)%founders]); err != nil {
			return err
		}
	}
	if err := o.add(ctx, o.Spares[0]); err != nil {
		return err
	}
	return o.lose(ctx, o.Nodes[0], slices.Concat(o.Nodes[1:], o.Spares))
}

// notePeak must be called before nodes stop.
func (o *operator) notePeak(nodes ...*testbed.Node) error {
	for _, node := range nodes {
		peak, err := peakMemory(node)
		if err != nil {
			return err
		}
		o.printf("peak resident memory of %s: %.0f MiB", node.Name, peak/(1<<20))
		o.peak = max(o.peak, peak)
	}
	return nil
}

// reboot stops a node for Away, and waits until the cluster is healthy again.
func (o *operator) reboot(ctx context.Context, node, peer *testbed.Node) error {
	if err := o.notePeak(node); err != nil {
		return err
	}
	absent, err := o.leave(ctx, node, peer)
	if err != nil {
		return err
	}
	if !wait.For(ctx, o.Away) {
		return ctx.Err()
	}
	returning, err := scrape(ctx, peer)
	if err != nil {
		return err
	}
	started := time.Now()
	startTime, err := o.start(ctx, node)
	if err != nil {
		return err
	}
	caught, err := o.awaitCatchUp(ctx, node, peer, absent, coarsePause)
	if err != nil {
		return err
	}
	if err := o.awaitHealthy(ctx); err != nil {
		return err
	}
	truncated := returning[truncatedBytes] - absent[truncatedBytes]
	o.report(
		detail(fmt.Sprintf("%s after %v away, while %s truncated %.0f MB", node.Name, o.Away, peer.Name, truncated/mb),
			"starts in %.1f s, healthy after %.1f s", startTime.Seconds(), time.Since(started).Seconds()),
		detail("its catch-up", "%s, %.0f snapshots", throughput(caught.metrics.received(), caught.duration()), caught.metrics[snapshotsIn]),
	)
	return nil
}

// add adds a node, and waits until it has its replicas.
func (o *operator) add(ctx context.Context, node *testbed.Node) error {
	o.printf("adding %s", node.Name)
	if err := node.Start(); err != nil {
		return err
	}
	began := time.Now()
	if err := o.command.Run(ctx, nil, "node", "add", node.Addr, "--wait=false"); err != nil {
		return err
	}
	err := o.awaitMap(ctx, node.Name+" has its replicas", func(m *sharding.Map) error {
		if _, member := m.Node(sharding.NodeID(node.Name)); !member {
			return errors.New("it is not a member")
		}
		return testbed.Settled(m)
	})
	if err != nil {
		return err
	}
	took := time.Since(began)
	m, err := scrape(ctx, node)
	if err != nil {
		return err
	}
	o.report(detail("splits and moves for a fourth node", "%.0f snapshots, %s", m[snapshotsIn], throughput(m[snapshotBytesIn], took)))
	return o.awaitHealthy(ctx)
}

// lose kills a node, waits until the others have rebuilt its replicas, and removes it.
func (o *operator) lose(ctx context.Context, node *testbed.Node, others []*testbed.Node) error {
	before, err := scrape(ctx, others...)
	if err != nil {
		return err
	}
	if err := o.notePeak(node); err != nil {
		return err
	}
	o.printf("killing %s, which is lost after %v", node.Name, o.Away+healMargin)
	if err := testbed.KillNodes(node); err != nil {
		return err
	}
	wait.For(ctx, o.Away+healMargin)
	lost := time.Now()
	err = o.awaitMap(ctx, "the replicas of "+node.Name+" are rebuilt", func(m *sharding.Map) error {
		for _, g := range m.Groups {
			if g.Holds(sharding.NodeID(node.Name)) {
				return fmt.Errorf("shard %d still has one there", g.Shard)
			}
		}
		return nil
	})
	if err != nil {
		return err
	}
	healed := time.Now()
	after, err := scrape(ctx, others...)
	if err != nil {
		return err
	}
	o.report(detail("healing, once heal_after has passed", "%.0f snapshots, %s",
		after[snapshotsIn]-before[snapshotsIn], throughput(after[snapshotBytesIn]-before[snapshotBytesIn], healed.Sub(lost))))
	if err := o.command.Run(ctx, nil, "node", "remove", node.Name, "--within", o.Timeout.String()); err != nil {
		return err
	}
	return o.awaitHealthy(ctx)
}

func (o *operator) awaitMap(ctx context.Context, what string, check func(*sharding.Map) error) error {
	return o.await(ctx, what, coarsePause, func(ctx context.Context) error {
		m, err := o.client.Nodes(ctx)
		if err != nil {
			return err
		}
		return check(m)
	})
}

func (o *operator) reportCalls(s shape, calls []call, began time.Time) {
	var longest time.Duration
	for _, c := range calls {
		longest = max(longest, c.ended.Sub(c.began))
	}
	written := len(latencies(calls, true, began, time.Now())) * s.blockBytes()
	o.report(detail("steady calls on "+s.name+" pairs", "%d, the longest %.1f s; they wrote %s",
		len(calls), longest.Seconds(), throughput(float64(written), time.Since(began))))
}

// verify checks every pair on the leaders, and that the other replicas have the same.
func (o *operator) verify(ctx context.Context, datasets ...*dataset) (err error) {
	ctx, cancel := context.WithTimeout(ctx, time.Duration(len(datasets)+1)*o.Timeout)
	defer cancel()
	for _, d := range datasets {
		o.printf("checking %d %s pairs", d.pairs(), d.name)
		began := time.Now()
		if err := d.audit(ctx); err != nil {
			return err
		}
		o.report(detail(d.name+" pairs with the value of their last write", "all %d, read in %.1f s", d.pairs(), time.Since(began).Seconds()))
	}
	o.printf("comparing replicas")
	began := time.Now()
	hashing, err := o.DialWithTimeout(ctx, testbed.AnyNode, o.Timeout)
	if err != nil {
		return err
	}
	if err := errors.Join(testbed.SameHashes(ctx, hashing), hashing.Close()); err != nil {
		return err
	}
	o.report(detail("replicas", "identical, hashed in %.1f s", time.Since(began).Seconds()))
	return nil
}
