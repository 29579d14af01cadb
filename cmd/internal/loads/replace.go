package loads

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/cmd/internal/transfer"
	"github.com/manykv/manykv/coordinator/loadname"
	"github.com/manykv/manykv/coordinator/reload"
	"github.com/manykv/manykv/internal/exitcode"
	"github.com/manykv/manykv/internal/terminal"
	"github.com/manykv/manykv/kv"
)

// countTimeout limits an exact count, so that a replacement without a minimum is quick at any size. After this time, the
// cluster's estimates include the end of a load.
const countTimeout = reload.EstimateDelay

// A bucket of more than largeBytes is not counted just for a summary while a node has read serviceKeys in the last minute. The
// count would take all of a cloud volume's bandwidth for a second or more.
const largeBytes, serviceKeys = 128 << 20, 10_000

const unknownHint = "the switch either has not begun, or finishes by itself. "

// Options are the options of a replacement, including those that the command checks itself.
type Options struct {
	kv.ReplaceOptions
	Transfer transfer.Config // configures the copy if the new contents must be converted first
}

// forReload returns the options with which a replacement has counts for its summary, and converts new contents that need it.
func (o Options) forReload(c *client.Client, name, with string) reload.Options {
	return reload.Options{
		ReplaceOptions: o.ReplaceOptions, Patient: true,
		Estimate: func(ctx context.Context, bucket string) (*reload.Count, error) { return countPairs(ctx, c, bucket) },
		Adapt:    func(ctx context.Context) error { return adapt(ctx, c, o.Transfer, name, with) },
	}
}

// Summary describes a replacement.
type Summary struct {
	Bucket string `json:"bucket"`
	reload.Counts
	KeptAs string `json:"kept_as,omitempty"`
	Undo   string `json:"undo,omitempty"` // the command that brings the old contents back
}

// summarize returns nil without counts.
func summarize(name, keepAs string, counts *reload.Counts) *Summary {
	if counts == nil {
		return nil
	}
	sum := &Summary{Bucket: name, Counts: *counts}
	if keepAs != "" && sum.Before != nil {
		sum.KeptAs = keepAs
		sum.Undo = replaceCommand(name, keepAs, Options{AllowEmpty: sum.Before.Pairs == 0})
	}
	return sum
}

func formatCount(c *reload.Count) string {
	if c.Estimated {
		return "about " + terminal.Count(c.Pairs, "pair", "pairs")
	}
	return terminal.Count(c.Pairs, "pair", "pairs")
}

// Print prints the summary as text.
func (s *Summary) Print(w *terminal.Output) {
	if s.Before == nil {
		w.Printf("created bucket %q with %s\n", s.Bucket, formatCount(s.After))
		return
	}
	w.Printf("replaced bucket %q: %s before, %s after\n", s.Bucket, formatCount(s.Before), formatCount(s.After))
	if s.KeptAs != "" {
		w.Printf("the replaced contents are in bucket %q. To bring them back, and delete the new ones:\n", s.KeptAs)
		loadname.PrintCommand(w, s.Undo)
	}
}

// Replace is client.Client.ReplaceBucket with a summary. It converts new contents that need it.
func Replace(ctx context.Context, c *client.Client, name, with string, o Options) (*Summary, error) {
	counts, err := c.ReplaceWith(ctx, name, with, o.forReload(c, name, with))
	return summarize(name, o.KeepAs, counts), hintReplace(err, with, o.KeepAs)
}

// hintReplace says what to do after a replacement has failed. err may be nil.
func hintReplace(err error, with, keepAs string) error {
	few, isFew := errors.AsType[*reload.TooFewError](err)
	switch {
	case errors.As(err, new(exitcode.Hinted)): // a conversion has failed
		return err
	case errors.Is(err, reload.ErrEmpty):
		return exitcode.Hint(err, "use --allow-empty to replace the bucket anyway")
	case isFew && few.Truncated:
		flags := "--accept truncated"
		if few.Pairs < few.Want {
			flags += fmt.Sprintf(" --min-pairs %d", few.Pairs)
		}
		return exitcode.Hint(err, "check the source; if it is complete, use "+flags)
	case isFew:
		return exitcode.Hint(err, fmt.Sprintf("check the source; if it is complete, lower --min-pairs, as in --min-pairs %d", few.Pairs))
	}
	return hintSwitch(err, with, keepAs == with)
}

// Rename is client.Client.RenameBucket with hints. It converts a bucket that becomes a Redis database.
func Rename(ctx context.Context, c *client.Client, cfg transfer.Config, from, to string) (err error) {
	if _, free := c.Bucket(ctx, to); errors.Is(free, kv.ErrNoSuchStore) { // the rename reports any other error
		err = adapt(ctx, c, cfg, to, from)
	}
	if err == nil {
		err = c.RenameBucket(ctx, from, to)
	}
	if err == nil {
		return nil
	}
	err = fmt.Errorf("rename bucket %q: %w", from, err)
	if errors.Is(err, kv.ErrExists) && !errors.Is(err, kv.ErrUnknown) && from != to {
		return exitcode.Hint(err, "to replace that bucket and delete its pairs, run:\n  "+replaceCommand(to, from, Options{}))
	}
	return hintSwitch(err, from, false)
}

// replaceCommand returns the command that makes a replacement with these options.
func replaceCommand(name, with string, o Options) string {
	var flags []string
	if o.KeepAs != "" {
		flags = append(flags, "--keep-as", loadname.Quote(o.KeepAs))
	}
	if o.AllowEmpty {
		flags = append(flags, "--allow-empty")
	}
	if o.MinPairs != "" {
		flags = append(flags, "--min-pairs", o.MinPairs)
	}
	return loadname.ReplaceCommand(name, with, flags...)
}

// hintSwitch says how to settle a switch whose outcome is unknown.
func hintSwitch(err error, source string, swaps bool) error {
	switch {
	case !errors.Is(err, kv.ErrUnknown):
		return err
	case swaps:
		return exitcode.Hint(err, unknownHint+"Look at the contents before you repeat the command, which could swap them back")
	}
	return exitcode.Hint(err, fmt.Sprintf("%sRepeat the command: if bucket %q no longer exists, the switch has finished", unknownHint, source))
}

// countPairs counts a bucket's pairs or, if that fails, takes too long or would slow down a service, returns the cluster's estimate.
func countPairs(ctx context.Context, c *client.Client, name string) (*reload.Count, error) {
	b, err := c.Bucket(ctx, name)
	if err != nil {
		return nil, err
	}
	counting, cancel := context.WithTimeout(ctx, countTimeout)
	defer cancel()
	if countDisturbs(counting, c, name) {
		<-counting.Done() // for a fresh estimate
	} else if pairs, err := b.Reading(kv.Linearizable).Count(counting, ""); err == nil {
		return &reload.Count{Pairs: int64(pairs)}, nil
	}
	size, err := c.BucketSize(ctx, name)
	if err != nil {
		return nil, fmt.Errorf("count the pairs of %q: %w", name, err)
	}
	return &reload.Count{Pairs: size.Keys, Estimated: size.Estimated}, nil
}

// observer is the part of a client that countDisturbs needs.
type observer interface {
	BucketSize(ctx context.Context, name string) (kv.BucketSize, error)
	Status(ctx context.Context) ([]client.Status, error)
}

// countDisturbs reports whether a bucket is large and the cluster is serving reads. It returns false if that is unknown.
func countDisturbs(ctx context.Context, c observer, name string) bool {
	ctx, cancel := context.WithTimeout(ctx, countTimeout/4) // the rest is for the count
	defer cancel()
	if size, err := c.BucketSize(ctx, name); err != nil || size.Bytes <= largeBytes {
		return false
	}
	nodes, err := c.Status(ctx)
	return err == nil && slices.ContainsFunc(nodes, func(n client.Status) bool {
		return n.Status != nil && n.Status.Cache.RecentHits+n.Status.Cache.RecentMisses >= serviceKeys
	})
}
