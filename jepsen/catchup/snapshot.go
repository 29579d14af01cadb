//go:build linux

package catchup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/manykv/manykv/internal/wait"
	"github.com/manykv/manykv/jepsen/testbed"
	"github.com/manykv/manykv/jepsen/vnet"
)

const (
	// smallJournalMiB is the smallest journal. A shard that outlasts several default ones would take minutes to send.
	smallJournalMiB = 8
	// transferTimes limits the scenario transfer, in multiples of the time that the shard takes on the link. With writes
	// at half its speed, a node needs two.
	transferTimes = 6
	// linkDelay is longer than a packet waits for a thin link. Under writes, a node lags by that much at best.
	linkDelay = time.Second
	// minPace is the share of the intended writes without which a measurement says nothing.
	minPace = 0.9
	// outdateBlocks are written between two checks. They are few, because entries after the last truncation follow the
	// snapshot. Config.Check ensures that a shard has this many.
	outdateBlocks = callers
	// truncationTime is enough for a truncation that has begun.
	truncationTime = 2 * time.Second
	// stalledTime is how long a snapshot would take on the thin link, while a backlog is written.
	stalledTime = 3 * time.Minute
)

// outdate stops a node, fills the only shard, and writes until all senders have only a snapshot for that node.
// The first sender is the leader. outdate returns its metrics from just after the stop.
func (r *run) outdate(ctx context.Context, node *testbed.Node, senders ...*testbed.Node) (*dataset, metrics, error) {
	leader := senders[0]
	if err := r.stop(node); err != nil {
		return nil, nil, err
	}
	if err := r.awaitLeader(ctx, leader); err != nil {
		return nil, nil, err
	}
	absent, err := scrape(ctx, leader)
	if err != nil {
		return nil, nil, err
	}
	data, err := r.load(ctx, large, r.ShardMB*mb/large.blockBytes())
	if err != nil {
		return nil, nil, err
	}
	err = r.await(ctx, "more log than the shard's size has been deleted", 0, func(ctx context.Context) error {
		if err := r.overwrite(ctx, data, outdateBlocks); err != nil {
			return err
		}
		for _, sender := range senders {
			m, err := scrape(ctx, sender)
			if err != nil {
				return err
			}
			if deleted := m[truncatedBytes] - m[keptBytes]; deleted < data.bytes() {
				return fmt.Errorf("%s has deleted %.0f MB", sender.Name, deleted/mb)
			}
		}
		return nil
	})
	return data, absent, err
}

// startOnThinLink starts a node, and waits until it receives a snapshot.
func (r *run) startOnThinLink(ctx context.Context, node *testbed.Node, bytesPerSecond float64) error {
	r.setLinks(node, vnet.Link{BytesPerSecond: int64(bytesPerSecond)})
	if _, err := r.start(ctx, node); err != nil {
		return err
	}
	return r.awaitSeries(ctx, node, snapshotBytesIn, 1)
}

// transfer counts how often a shard is sent while it is written at half the speed of the link.
func transfer(ctx context.Context, c Config) ([]Row, error) {
	c.JournalMiB = cmp.Or(c.JournalMiB, smallJournalMiB)
	return c.measure(ctx, oneShard(), (*run).transfer)
}

func (r *run) transfer(ctx context.Context) error {
	leader, node := r.Nodes[0], r.Nodes[2]
	data, absent, err := r.outdate(ctx, node, leader)
	if err != nil {
		return err
	}
	link := float64(r.LinkMB * mb)
	if err := r.startOnThinLink(ctx, node, link); err != nil {
		return err
	}
	before, err := scrape(ctx, leader)
	if err != nil {
		return err
	}
	load, began := r.startSteady(ctx, data, link/2/float64(large.blockBytes())), time.Now()
	limited, cancel := context.WithTimeout(ctx, time.Duration(transferTimes*data.bytes()/link*float64(time.Second)))
	defer cancel()
	caught, behind := r.awaitCatchUp(limited, node, leader, absent, linkDelay)
	ended := time.Now()
	writes := len(latencies(load.stop(), true, began, ended))
	after, err := scrape(ctx, leader)
	if err != nil {
		return err
	}
	copies := (after[snapshotBytesOut] - absent[snapshotBytesOut]) / data.bytes()
	what := fmt.Sprintf("transfers of a shard of %d MB, with writes at half of %d MB/s and a journal of %d MiB", r.ShardMB, r.LinkMB, r.JournalMiB)
	row := atMost(what, "%.0f", max(caught.metrics[snapshotsIn], math.Round(copies)), maxTransfers) // some may be incomplete
	if behind != nil {
		row.Figure, row.Missed = row.Figure+", and still behind", true
	}
	written := float64(writes * large.blockBytes())
	r.report(row,
		detail("bytes of snapshots sent ÷ size of the shard", "%.2f", copies),
		detail("written meanwhile", "%s", throughput(written, ended.Sub(began))),
		detail("truncated meanwhile ÷ size of the journal", "%.1f", (after[truncatedBytes]-before[truncatedBytes])/float64(r.JournalMiB<<20)),
	)
	if written < minPace*link/2*ended.Sub(began).Seconds() {
		return errors.New("the writes did not reach half the speed of the link: choose a slower one")
	}
	return nil
}

// handover measures what is sent if the preferred leader becomes available in the middle of a transfer.
func handover(ctx context.Context, c Config) ([]Row, error) {
	return c.measure(ctx, oneShard(), (*run).handover)
}

func (r *run) handover(ctx context.Context) error {
	preferred, sender, node := r.Nodes[0], r.Nodes[1], r.Nodes[2]
	if err := r.client.DrainNode(ctx, preferred.Name); err != nil {
		return err
	}
	data, absent, err := r.outdate(ctx, node, sender, preferred)
	if err != nil {
		return err
	}
	if err := r.startOnThinLink(ctx, node, float64(r.LinkMB*mb)); err != nil {
		return err
	}
	if err := r.awaitSeries(ctx, node, snapshotBytesIn, data.bytes()/2); err != nil {
		return err
	}
	r.printf("half of the shard has arrived; undraining %s, its preferred leader", preferred.Name)
	if err := r.client.UndrainNode(ctx, preferred.Name); err != nil {
		return err
	}
	due := time.Now()
	caught, err := r.awaitCatchUp(ctx, node, sender, absent, coarsePause)
	if err != nil {
		return err
	}
	if err := r.awaitLeader(ctx, preferred); err != nil {
		return err
	}
	sent, err := scrape(ctx, preferred, sender)
	if err != nil {
		return err
	}
	what := fmt.Sprintf("bytes sent ÷ size of a shard of %d MB, when its leadership is due to move meanwhile", r.ShardMB)
	r.report(
		atMost(what, "%.2f", sent[snapshotBytesOut]/data.bytes(), maxOverhead),
		detail("bytes received ÷ size of the shard, with the entries after it", "%.2f", caught.metrics.received()/data.bytes()),
		detail("from the middle of the transfer until the node has caught up", "%.1f s", caught.ended.Sub(due).Seconds()),
		detail("until the leadership has moved, at most", "%.1f s", time.Since(due).Seconds()),
	)
	return nil
}

// backlog measures how long a shard cannot commit if its only other follower has a backlog. The backlog grows while that
// follower receives a snapshot on a thin link. Then the third node dies, and the link becomes perfect.
func backlog(ctx context.Context, c Config) ([]Row, error) {
	return c.measure(ctx, oneShard(), (*run).backlog)
}

func (r *run) backlog(ctx context.Context) error {
	leader, third, node := r.Nodes[0], r.Nodes[1], r.Nodes[2]
	entries, err := r.load(ctx, single, lightKeys)
	if err != nil {
		return err
	}
	probes, err := r.client.Bucket(ctx, testbed.ProbeBucket)
	if err != nil {
		return err
	}
	data, _, err := r.outdate(ctx, node, leader)
	if err != nil {
		return err
	}
	// Raft only turns to its pipeline for the backlog if the log had entries after the last truncation's snapshot.
	wait.For(ctx, truncationTime)
	if err := entries.write(ctx, 0, 1); err != nil {
		return err
	}
	if err := r.startOnThinLink(ctx, node, data.bytes()/stalledTime.Seconds()); err != nil {
		return err
	}
	if err := r.writeEntries(ctx, entries, r.Backlog); err != nil {
		return err
	}
	if m, err := scrape(ctx, node); err != nil || m[snapshotsIn] > 0 {
		return cmp.Or(err, errors.New("the snapshot arrived before the backlog was complete"))
	}
	r.printf("killing %s", third.Name)
	if err := testbed.KillNodes(third); err != nil {
		return err
	}
	killed := time.Now()
	r.Net.Heal()

	probing, cancel := context.WithTimeout(ctx, r.Timeout)
	defer cancel()
	var resumed time.Time
	probed := make(chan error, 1)
	r.background.Go(func() {
		err := (&testbed.Prober{Bucket: probes}).Await(probing)
		resumed = time.Now()
		probed <- err
	})
	if err := r.awaitSeries(ctx, node, snapshotsIn, 1); err != nil {
		return err
	}
	installed := time.Now()
	r.printf("%s has installed the snapshot", node.Name)
	if err := <-probed; err != nil {
		return err
	}
	r.report(
		atMost(fmt.Sprintf("writes resume after a backlog of %d entries", r.Backlog), "%.1f s", max(0, resumed.Sub(installed).Seconds()), maxOutage),
		detail("the same, with the rest of the snapshot before them", "%.1f s", resumed.Sub(killed).Seconds()),
	)
	return nil
}
