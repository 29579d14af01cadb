package status

import (
	"context"
	"slices"
	"time"

	"github.com/manykv/manykv/gateway/console"
	"github.com/manykv/manykv/internal/terminal"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// Everybody may read a node's status, so it only counts the buckets that are over their quotas.
// Names come from a separate call, which returns the buckets that the user may read.

// sizesTime limits the wait for the sizes of the buckets, which only add to the warnings.
const sizesTime = time.Second

const listBucketsCommand = "manykv bucket list --long --sort bytes"

// NameBuckets makes the warnings about disks and quotas name buckets. It asks for the sizes only if
// there is such a warning, or the nodes are too old to count buckets, and the meta group can answer.
func (v *View) NameBuckets(ctx context.Context, sizes func(context.Context) ([]kv.BucketSize, error)) {
	meta := v.shard(sharding.Meta)
	count, known := v.countOverQuota()
	lowDisks := len(v.diskNotes())+len(v.spaceAlerts()) > 0
	if meta == nil || meta.Leader == "" || known && count == 0 && !lowDisks {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, sizesTime)
	defer cancel()
	all, err := sizes(ctx)
	if lowDisks {
		v.largest = console.Largest(all)
	}
	v.overQuota = slices.DeleteFunc(all, func(s kv.BucketSize) bool { return !s.OverQuota() })
	v.sizesErr = err
	v.addVerdict()
}

// countOverQuota returns the number of buckets over their quotas, as far as the nodes report it.
func (v *View) countOverQuota() (count int, known bool) {
	known = v.ClusterVersion < kv.QuotasVersion
	for _, report := range v.reports() {
		count = max(count, report.OverQuota)
		known = known || report.NewestVersion >= kv.HealthVersion
	}
	return count, known
}

func (v *View) quotaWarnings() []console.Alert {
	count, known := v.countOverQuota()
	count = max(count, len(v.overQuota))
	switch {
	case count > 0:
		return []console.Alert{{
			Text:    terminal.Count(count, "bucket is over its quota, and refuses", "buckets are over their quotas, and refuse") + " new data",
			Detail:  console.OverQuota(v.overQuota),
			Help:    "Delete keys, or raise the quota:",
			Command: "manykv bucket set NAME --quota SIZE",
			Quota:   true,
		}}
	case !known && v.sizesErr != nil:
		return []console.Alert{{
			Text: "quotas could not be checked: " + v.sizesErr.Error(), Help: "To see them, run:", Command: listBucketsCommand,
		}}
	}
	return nil
}
