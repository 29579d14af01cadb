package status

import (
	"context"

	"github.com/manykv/manykv/internal/staging"
	"github.com/manykv/manykv/internal/terminal"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// FindLoads adds the unfinished loads among the buckets that the user may read. They never change the verdict,
// because a load that is still running looks the same as an abandoned one.
func (v *View) FindLoads(ctx context.Context, list func(context.Context) ([]string, error)) {
	if meta := v.shard(sharding.Meta); meta == nil || meta.Leader == "" || v.ClusterVersion < kv.SwitchVersion {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, sizesTime)
	defer cancel()
	if buckets, err := list(ctx); err == nil { // the status is useful without them
		v.Loads = staging.Find(buckets)
	}
}

func (v *View) printLoads(w *terminal.Output) {
	switch {
	case len(v.Loads) > maxNames:
		w.Printf("\n%d loads are unfinished; 'manykv bucket list' shows the commands that remove them\n", len(v.Loads))
	case len(v.Loads) > 0:
		w.Printf("\n")
		staging.PrintUnfinished(w, v.Loads)
	}
}
