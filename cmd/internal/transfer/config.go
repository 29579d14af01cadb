package transfer

import (
	"cmp"
	"fmt"
	"io"
	"sync/atomic"
	"time"

	"github.com/manykv/manykv/internal/records"
	"github.com/manykv/manykv/kv"
)

// Config has the options that all transfers share. Zero values select the defaults.
type Config struct {
	Timeout  time.Duration // limit for each call; default 10 s
	Parallel int           // the most batches in flight; default 32 for writes, 4 for reads
	Follow   bool          // also follow links to directories and to files outside the source directory
	Prefix   string        // selects the keys to export; default: all keys

	// Limits are the target's limits, from LimitsOf. If they are unknown, imports that skip
	// oversized pairs assume the defaults, and other transfers leave the check to the nodes.
	Limits kv.Limits

	// SpaceWait is how long a batch waits for room if the cluster's disks are full. By default it fails at once.
	SpaceWait time.Duration
	// QuotaWait limits that wait if the bucket has reached its quota; default 5 s.
	QuotaWait time.Duration

	Input records.Options // how to read files of pairs; default: detect the format
	Stdin io.Reader       // read for the file name "-"

	Output Output // how to write files of pairs; default: NDJSON

	Through string // address of the node that a comparison reads from, for its result

	// Resend retries a write of unknown outcome as the same write, like *client.Client. By default,
	// such a write ends the transfer.
	Resend resender

	// Watch is called at the start with a function that returns the progress. The function that it
	// returns is called at the end. By default there is none.
	Watch func(progress func() Progress) (stop func())
	// Measure makes a second, concurrent walk compute a directory's Total.
	Measure bool
	// Note receives messages for the user. By default they are dropped.
	Note func(text string)

	waiting *atomic.Int64 // the number of batches that wait for room; they share one note
}

// Progress of a transfer.
type Progress struct {
	Done, Total int64 // bytes; Total is 0 while unknown
	Text        string
}

// WithDefaults returns the Config with its zero values replaced.
func (c Config) WithDefaults() Config {
	c.Timeout = cmp.Or(c.Timeout, 10*time.Second)
	c.QuotaWait = cmp.Or(c.QuotaWait, quotaDelay)
	if c.Watch == nil {
		c.Watch = func(func() Progress) func() { return func() {} }
	}
	if c.Note == nil {
		c.Note = func(string) {}
	}
	c.waiting = cmp.Or(c.waiting, new(atomic.Int64))
	return c
}

// identified is a bucket that knows its IDs, like *client.Bucket.
type identified interface {
	ID() (cluster, bucket uint64)
}

// BucketID identifies a bucket. If a bucket is deleted and recreated under the same name, its ID is
// different.
func BucketID(b identified) string {
	cluster, bucket := b.ID()
	return fmt.Sprintf("%x-%x", cluster, bucket)
}
