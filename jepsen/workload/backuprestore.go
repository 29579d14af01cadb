//go:build linux

package workload

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/jepsen/check"
	"github.com/manykv/manykv/jepsen/testbed"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// This file compares the archive of the task Backup with its history.

const (
	// minMoments are restored in any case, and more until the restores have taken a tenth as long as the run.
	minMoments, restoresPerRun = 8, 10
	// maxMoments ends the restores earlier if they are quick.
	maxMoments = 100
)

// CheckArchive stops the backup process when it has caught up, and restores moments of its archive into the cluster, which
// must have recovered. It returns figures as text, and the causes of all gaps, which the faults must justify.
func (b *Backup) CheckArchive(ctx context.Context, asking *client.Client, faults []check.Disturbance) (string, error) {
	if b.began.IsZero() {
		return "", errors.New("the task has not begun")
	}
	began := time.Now()
	if err := errors.Join(b.catchUp(ctx), b.follower.Stop(false)); err != nil {
		return "", err
	}
	periods, err := b.periods(ctx)
	if err != nil {
		return "", err
	}
	b.follower.Note("the periods are %v", periods)
	share, tooLittle := check.Restorable(periods, b.began, b.ended)
	if len(periods) == 0 {
		return "", tooLittle
	}
	if _, err := b.follower.Run(ctx, "backup", "--verify-only"); err != nil {
		return "", err
	}
	random := rand.New(rand.NewPCG(b.Seed, 0))
	refused := outside(periods, random)
	for _, at := range refused {
		if _, err := b.restore(ctx, asking, b.Bucket, at); err == nil || !strings.Contains(err.Error(), "shows which moments can be restored") {
			return "", errors.Join(fmt.Errorf("the restore of %v was not refused, although no period has it", at), err)
		}
	}
	restored := 0
	end := time.Now().Add(b.ended.Sub(b.began) / restoresPerRun)
	for _, at := range inside(periods, random) {
		if restored >= minMoments && time.Now().After(end) {
			break
		}
		if err := b.checkMoment(ctx, asking, at); err != nil {
			return "", fmt.Errorf("at %v: %w", at, err)
		}
		restored++
	}
	figures := fmt.Sprintf("%.0f %% of the run can be restored, with %d gaps; %d restored moments match the history, and %d others were refused; checked in %v",
		100*share, len(periods)-1, restored, len(refused), time.Since(began).Round(time.Second))
	log, err := b.follower.Log()
	if err != nil {
		return "", err
	}
	gaps, unjustified := check.Gaps(periods, log, faults)
	if err := errors.Join(tooLittle, unjustified); err != nil {
		return "", fmt.Errorf("%w (%s)%s", err, figures, gaps)
	}
	return figures + gaps, nil
}

// catchUp waits until the archive has a moment that must include all writes.
func (b *Backup) catchUp(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, catchUpTime)
	defer cancel()
	want := b.ended.Add(check.RestoreTolerance + deletingTTL)
	var exited error
	err := testbed.Poll(ctx, func() error {
		if !b.follower.Running() { // it may have been started during the last fault
			exited = errors.Join(b.follower.Stop(true), b.follower.Start(followIntervals[0]))
			if exited != nil {
				return nil
			}
		}
		periods, err := b.periods(ctx)
		if err == nil && (len(periods) == 0 || periods[len(periods)-1].To.Before(want)) {
			return fmt.Errorf("the backup process has not caught up with %v: the periods are %v", want.UTC(), periods)
		}
		return err
	})
	return errors.Join(exited, err)
}

func (b *Backup) periods(ctx context.Context) ([]check.Period, error) {
	out, err := b.follower.Run(ctx, "backup", "--list", "--json")
	if err != nil {
		return nil, err
	}
	var listed struct {
		Periods []check.Period `json:"periods"`
	}
	err = json.Unmarshal(out, &listed)
	return listed.Periods, err
}

// outside returns moments before the first period, after the last one, and at both ends and inside of each gap.
func outside(periods []check.Period, random *rand.Rand) []time.Time {
	moments := []time.Time{periods[0].From.Add(-time.Millisecond), periods[len(periods)-1].To.Add(time.Millisecond)}
	for i := 1; i < len(periods); i++ {
		first, last := periods[i-1].To.Add(time.Millisecond), periods[i].From.Add(-time.Millisecond)
		if first.Before(last) {
			moments = append(moments, first, last, first.Add(between(random, 0, last.Sub(first))))
		}
	}
	return moments
}

// inside returns moments to restore: the latest, and then ends of periods and random moments in turn.
func inside(periods []check.Period, random *rand.Rand) []time.Time {
	var ends []time.Time
	var total time.Duration
	for _, p := range periods {
		ends = append(ends, p.From, p.To)
		total += p.To.Sub(p.From)
	}
	moments := []time.Time{ends[len(ends)-1]}
	order := random.Perm(len(ends) - 1)
	for n := 0; len(moments) < maxMoments; n++ {
		if n < len(order) {
			moments = append(moments, ends[order[n]])
		}
		i, offset := 0, between(random, 0, total+1)
		for ; offset > periods[i].To.Sub(periods[i].From); i++ {
			offset -= periods[i].To.Sub(periods[i].From)
		}
		moments = append(moments, periods[i].From.Add(offset).Truncate(time.Millisecond))
	}
	return moments
}

// checkMoment restores the task's bucket, and the buckets that were created or deleted near a moment.
func (b *Backup) checkMoment(ctx context.Context, asking *client.Client, at time.Time) error {
	got, err := b.restore(ctx, asking, b.Bucket, at)
	if err != nil {
		return err
	}
	original, err := asking.Bucket(ctx, b.Bucket)
	if err != nil {
		return err
	}
	m, err := asking.Nodes(ctx)
	if err != nil {
		return err
	}
	_, id := original.ID()
	// Shards only split, so keys that share a shard now have always shared one.
	if err := b.compare(got, at, func(key string) sharding.Shard { return m.ShardOfKey(id, key) }); err != nil {
		return err
	}
	for name, writes := range b.buckets {
		if at.Before(writes[0].Began.Add(-longestBucket)) || at.After(writes[len(writes)-1].Acknowledged.Add(longestBucket)) {
			continue
		}
		got, err := b.restore(ctx, asking, name, at)
		switch {
		case err == nil:
			got[bucketItself] = &check.Pair{Content: "exists"}
		case !strings.Contains(err.Error(), "the backup has no bucket"):
			return err
		}
		if err := check.Restored(writes, at, got); err != nil {
			return fmt.Errorf("bucket %s: %w", name, err)
		}
	}
	return nil
}

// compare checks the pairs of each writer in each shard.
func (b *Backup) compare(got map[string]*check.Pair, at time.Time, shard func(key string) sharding.Shard) error {
	partOf := func(key string) string {
		writer, _, _ := strings.Cut(key, "/")
		return fmt.Sprintf("writer %s in shard %d", writer, shard(key))
	}
	writes := make(map[string][]check.Write)
	pairs := make(map[string]map[string]*check.Pair)
	for _, all := range b.writes {
		for _, w := range all {
			part := partOf(slices.Collect(maps.Keys(w.Pairs))[0]) // its keys share a slot
			writes[part] = append(writes[part], w)
			pairs[part] = nil
		}
	}
	for key, p := range got {
		part := partOf(key)
		if pairs[part] == nil {
			pairs[part] = make(map[string]*check.Pair)
		}
		pairs[part][key] = p
	}
	for _, part := range slices.Sorted(maps.Keys(pairs)) {
		if err := check.Restored(writes[part], at, pairs[part]); err != nil {
			return fmt.Errorf("%s: %w", part, err)
		}
	}
	return nil
}

// restore restores a bucket under another name, reads it and deletes it.
func (b *Backup) restore(ctx context.Context, asking *client.Client, bucket string, at time.Time) (map[string]*check.Pair, error) {
	const name = "restored"
	if _, err := b.follower.Run(ctx, "restore", "--at", at.Format(time.RFC3339Nano), "--bucket", bucket, "--as", name); err != nil {
		return nil, err
	}
	restored, err := asking.Bucket(ctx, name)
	if err != nil {
		return nil, err
	}
	pairs, err := pairsIn(ctx, restored)
	return pairs, errors.Join(err, asking.DeleteBucket(ctx, name))
}

func pairsIn(ctx context.Context, bucket *client.Bucket) (map[string]*check.Pair, error) {
	pairs := make(map[string]*check.Pair)
	for page, err := range bucket.Pages(ctx, "", 0) {
		if err != nil {
			return nil, err
		}
		began := time.Now()
		var items []*kv.Item
		if items, err = bucket.Items(ctx, page.Keys); err != nil {
			return nil, err
		}
		for i, item := range items {
			if item == nil {
				continue
			}
			p := &check.Pair{Content: contentOf(item.Value, item.Type)}
			if item.TTL > 0 {
				p.Earliest, p.Latest = began.Add(item.TTL), time.Now().Add(item.TTL)
			}
			pairs[page.Keys[i]] = p
		}
	}
	return pairs, nil
}

// Judge checks that the bucket itself has all writes. It ignores when pairs expire, because their shard's time
// stands still during faults.
func (b *Backup) Judge(ctx context.Context, route Route) error {
	got, err := pairsIn(ctx, route.Bucket)
	if err != nil {
		return err
	}
	for _, p := range got {
		if !p.Earliest.IsZero() {
			p.Earliest, p.Latest = b.began, b.began.Add(kv.MaxTTL)
		}
	}
	return b.compare(got, b.ended.Add(check.RestoreTolerance), func(string) sharding.Shard { return 0 })
}
