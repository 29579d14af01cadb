package loads

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/cmd/internal/transfer"
	"github.com/manykv/manykv/internal/exitcode"
	"github.com/manykv/manykv/internal/loadname"
	"github.com/manykv/manykv/internal/terminal"
	"github.com/manykv/manykv/kv"
)

// countTimeout limits an exact count, so that undoing a bad load is quick at any size. The cluster's
// estimates may be a second old, so after this time they include the end of a load.
const countTimeout = 2 * time.Second

// A bucket of more than largeBytes is not counted just for a summary while a node has read serviceKeys in the last minute. The
// count would take all of a cloud volume's bandwidth for a second or more.
const largeBytes, serviceKeys = 128 << 20, 10_000

// maxPlans limits how often other replacements of the same bucket may come first.
const maxPlans = 100

const (
	unknownHint = "the switch either has not begun, or finishes by itself. "
	emptyHint   = "use --allow-empty to replace the bucket anyway"
)

// ErrEmpty means that a replacement without pairs was refused.
var ErrEmpty = errors.New("the new contents are empty")

// Options are the options of a replacement, including those that the command checks itself.
type Options struct {
	kv.ReplaceOptions
	MinPairs MinPairs
	Transfer transfer.Config // configures the copy if the new contents must be converted first

	unterminated string // see Load
}

// Count is the number of pairs in a bucket.
type Count struct {
	Pairs     int64 `json:"pairs"`
	Estimated bool  `json:"estimated"`
}

func (c *Count) String() string {
	if c.Estimated {
		return "about " + terminal.Count(c.Pairs, "pair", "pairs")
	}
	return terminal.Count(c.Pairs, "pair", "pairs")
}

// Summary describes a replacement. Both buckets are counted just before the switch.
type Summary struct {
	Bucket string `json:"bucket"`
	Before *Count `json:"before"` // nil if the bucket did not exist
	After  *Count `json:"after"`
	KeptAs string `json:"kept_as,omitempty"`
	Undo   string `json:"undo,omitempty"` // the command that brings the old contents back

	conditional bool           // the counts have allowed the switch, so it must displace old
	old         *client.Bucket // the contents that were counted, pinned; nil if there were none
}

// Print prints the summary as text.
func (s *Summary) Print(w *terminal.Output) {
	if s.Before == nil {
		w.Printf("created bucket %q with %s\n", s.Bucket, s.After)
		return
	}
	w.Printf("replaced bucket %q: %s before, %s after\n", s.Bucket, s.Before, s.After)
	if s.KeptAs != "" {
		w.Printf("the replaced contents are in bucket %q. To bring them back, and delete the new ones:\n", s.KeptAs)
		loadname.PrintCommand(w, s.Undo)
	}
}

// Replace is client.Client.ReplaceBucket with a summary and a minimum size. It converts new contents that need it.
func Replace(ctx context.Context, c *client.Client, name, with string, o Options) (*Summary, error) {
	sum, err := planReplacement(ctx, c, name, with, o)
	if err != nil {
		return nil, err
	}
	undoes, err := isUndo(ctx, c, name, with)
	if err == nil && (!undoes || sum.old == nil) { // an undo brings back exactly what was there
		err = adapt(ctx, c, o.Transfer, name, with)
	}
	if err != nil {
		return nil, fmt.Errorf("replace bucket %q: %w", name, err)
	}
	return carryOut(ctx, c, sum, with, o)
}

// planReplacement counts both buckets, and checks the minimum.
func planReplacement(ctx context.Context, c *client.Client, name, with string, o Options) (*Summary, error) {
	old, err := pin(ctx, c, name) // before the counts, so that the switch fails if they are of newer contents
	if err != nil {
		return nil, fmt.Errorf("replace bucket %q: %w", name, err)
	}
	minimum, err := o.minimum(ctx, c, name, with)
	if err != nil {
		return nil, fmt.Errorf("replace bucket %q: %w", name, err)
	}
	// An estimate can be off by a fifth, which is more than the usual minimum allows.
	guarded := minimum.pairs > 0 || old != nil && (minimum.share > 0 || o.unterminated != "")
	count := countPairs
	if guarded {
		count = countExactly
	}
	sum, err := summarize(name, with, o.KeepAs, func(bucket string) (*Count, error) { return count(ctx, c, bucket) })
	if err != nil {
		return nil, fmt.Errorf("replace bucket %q: %w", name, err)
	}
	sum.old, sum.conditional = old, guarded || old == nil
	if guarded {
		err = o.checkSize(minimum, sum)
	}
	return sum, err
}

// pin returns the current contents of a bucket, or nil if it does not exist.
func pin(ctx context.Context, c *client.Client, name string) (*client.Bucket, error) {
	b, err := c.Bucket(ctx, name)
	switch {
	case errors.Is(err, kv.ErrNoSuchStore):
		return nil, nil
	case err != nil:
		return nil, err
	}
	return b.Pinned(), nil
}

// carryOut makes a planned replacement. It plans again whenever another replacement has come first.
func carryOut(ctx context.Context, c *client.Client, sum *Summary, with string, o Options) (*Summary, error) {
	name := sum.Bucket
	err := sum.switchTo(ctx, c, with, o.ReplaceOptions)
	for plans := 1; plans < maxPlans && errors.Is(err, kv.ErrConflict) && !errors.Is(err, kv.ErrUnknown); plans++ {
		if sum, err = planReplacement(ctx, c, name, with, o); err != nil {
			return nil, err
		}
		err = sum.switchTo(ctx, c, with, o.ReplaceOptions)
	}
	if err == nil {
		return sum, nil
	}
	if errors.Is(err, kv.ErrInvalid) && refusedAsEmpty(ctx, c, name, with, o.ReplaceOptions) {
		return nil, exitcode.Hint(ErrEmpty, emptyHint)
	}
	return nil, hintSwitch(fmt.Errorf("replace bucket %q: %w", name, err), with, o.KeepAs == with)
}

// switchTo makes the switch. It returns kv.ErrConflict if the plan is outdated.
func (s *Summary) switchTo(ctx context.Context, c *client.Client, with string, o kv.ReplaceOptions) error {
	if s.conditional {
		return c.ReplaceIfUnchanged(ctx, s.Bucket, s.old, with, o)
	}
	return c.ReplaceBucket(ctx, s.Bucket, with, o)
}

// refusedAsEmpty reports whether the cluster has answered a replacement with kv.ErrInvalid because the new contents are
// empty. That refusal has no class of its own, so this rules out the mistakes that the cluster checks first.
func refusedAsEmpty(ctx context.Context, c *client.Client, name, with string, o kv.ReplaceOptions) bool {
	if o.AllowEmpty || name == with || name == o.KeepAs {
		return false
	}
	if kv.CheckBucketName(cmp.Or(o.KeepAs, name)) != nil || c.CheckReplace(ctx, name, with, o) != nil {
		return false
	}
	target, err := c.BucketInfo(ctx, name)
	if err != nil {
		return false
	}
	source, err := c.BucketInfo(ctx, with)
	if err != nil || target.Ordered && !source.Ordered || target.HashTags && !source.HashTags {
		return false
	}
	count, err := countPairs(ctx, c, with) // the summary's count may be outdated
	return err == nil && count.Pairs == 0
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
	if o.MinPairs.IsSet() {
		flags = append(flags, "--min-pairs", o.MinPairs.text)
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

// summarize describes a replacement in advance, because the old contents may be gone afterwards.
func summarize(name, with, keepAs string, count func(bucket string) (*Count, error)) (*Summary, error) {
	sum := &Summary{Bucket: name}
	var beforeErr, afterErr error
	var counts sync.WaitGroup
	counts.Go(func() { sum.Before, beforeErr = count(name) })
	sum.After, afterErr = count(with)
	counts.Wait()
	switch {
	case afterErr != nil:
		return nil, afterErr
	case errors.Is(beforeErr, kv.ErrNoSuchStore):
	case beforeErr != nil:
		return nil, beforeErr
	case keepAs != "":
		sum.KeptAs = keepAs
		sum.Undo = replaceCommand(name, keepAs, Options{ReplaceOptions: kv.ReplaceOptions{AllowEmpty: sum.Before.Pairs == 0}})
	}
	return sum, nil
}

// countExactly counts a bucket's pairs, however long that takes.
func countExactly(ctx context.Context, c *client.Client, name string) (*Count, error) {
	b, err := c.Bucket(ctx, name)
	if err != nil {
		return nil, err
	}
	pairs, err := b.Reading(kv.Linearizable).Count(ctx, "")
	if err != nil {
		return nil, fmt.Errorf("count the pairs of %q: %w", name, err)
	}
	return &Count{Pairs: int64(pairs)}, nil
}

// countPairs counts a bucket's pairs or, if that fails, takes too long or would slow down a service, returns the cluster's estimate.
func countPairs(ctx context.Context, c *client.Client, name string) (*Count, error) {
	b, err := c.Bucket(ctx, name)
	if err != nil {
		return nil, err
	}
	counting, cancel := context.WithTimeout(ctx, countTimeout)
	defer cancel()
	if countDisturbs(counting, c, name) {
		<-counting.Done() // for a fresh estimate
	} else if pairs, err := b.Reading(kv.Linearizable).Count(counting, ""); err == nil {
		return &Count{Pairs: int64(pairs)}, nil
	}
	size, err := c.BucketSize(ctx, name)
	if err != nil {
		return nil, fmt.Errorf("count the pairs of %q: %w", name, err)
	}
	return &Count{Pairs: size.Keys, Estimated: size.Estimated}, nil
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
