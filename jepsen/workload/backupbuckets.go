//go:build linux

package workload

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/internal/wait"
	"github.com/manykv/manykv/jepsen/check"
	"github.com/manykv/manykv/kv"
)

// This file has the caller of the task Backup that creates and deletes buckets.

// shortestBucket and longestBucket bound how long a bucket exists, and how long it does not.
const shortestBucket, longestBucket = time.Second, 12 * time.Second

// bucketItself is the key that stands for a bucket in its history.
const bucketItself = "the bucket"

// changeBuckets creates a bucket, writes to it and deletes it, again and again. It reuses the name, unless a call of
// unknown outcome might still take effect.
func (b *Backup) changeBuckets(ctx, running context.Context, c *caller) error {
	for n, names := 0, 0; b.awaitBucketChange(running, c.rand); n++ {
		name := fmt.Sprint(b.Bucket, "-", names)
		began := time.Now()
		doubt, err := retryUntilDone(ctx, kv.ErrExists, func() error { return c.client.CreateBucket(ctx, name) })
		if err != nil {
			return fmt.Errorf("create bucket %s: %w", name, err)
		}
		b.recordBucket(name, began, map[string]*check.Pair{bucketItself: {Content: "exists"}})
		if doubt {
			names++
			continue
		}
		key := fmt.Sprint("key", n)
		if err := b.fillBucket(ctx, c.client, name, key); err != nil {
			return fmt.Errorf("write to bucket %s: %w", name, err)
		}
		if !b.awaitBucketChange(running, c.rand) {
			break
		}
		began = time.Now()
		if doubt, err = retryUntilDone(ctx, kv.ErrNoSuchStore, func() error { return c.client.DeleteBucket(ctx, name) }); err != nil {
			return fmt.Errorf("delete bucket %s: %w", name, err)
		}
		b.recordBucket(name, began, map[string]*check.Pair{bucketItself: nil, key: nil})
		if doubt {
			names++
		}
	}
	return nil
}

// awaitBucketChange waits until the next change of a bucket is due. It returns false if running ends first.
func (b *Backup) awaitBucketChange(running context.Context, random *rand.Rand) bool {
	return wait.For(running, between(random, shortestBucket, longestBucket))
}

// recordBucket records a creation or deletion. It logs it, too, because it explains a gap during an outage.
func (b *Backup) recordBucket(name string, began time.Time, pairs map[string]*check.Pair) {
	b.follower.Note("created or deleted %s in %v", name, time.Since(began).Round(time.Millisecond))
	b.record(b.buckets, name, check.Write{Began: began, Acknowledged: time.Now(), Pairs: pairs})
}

func (b *Backup) fillBucket(ctx context.Context, one *client.Client, name, key string) error {
	var bucket *client.Bucket
	_, err := retryUntilDone(ctx, nil, func() (err error) {
		bucket, err = one.Bucket(ctx, name)
		return err
	})
	if err != nil {
		return err
	}
	w, err := settle(ctx, one, bucket, kv.Change{Key: key, Do: kv.ChangeSet, Value: []byte(key)})
	if err == nil {
		b.record(b.buckets, name, w)
	}
	if Explained(err) {
		return nil
	}
	return err
}

// retryUntilDone repeats a call until it succeeds. doubt is set if an attempt had an unknown outcome; from then on, the error
// already counts as a success.
func retryUntilDone(ctx context.Context, already error, call func() error) (doubt bool, err error) {
	for {
		err = call()
		if err == nil || doubt && errors.Is(err, already) {
			return doubt, nil
		}
		if !tolerated(err) || !wait.For(ctx, openPause) {
			return doubt, err
		}
		doubt = doubt || errors.Is(err, kv.ErrUnknown) || errors.Is(err, context.DeadlineExceeded)
	}
}
