//go:build linux

package report

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/manykv/manykv/jepsen/nemesis"
)

// Recovery is how long it took after faults of a kind until every shard accepted writes.
// It only includes rounds after which the nemesis waited. If another fault may have had an effect in
// that time, the kind is "several faults".
type Recovery struct {
	Kind  string        `json:"kind"`
	Times int           `json:"times"`
	From  string        `json:"from"` // what the time is counted from
	P50   time.Duration `json:"p50_ns"`
	P99   time.Duration `json:"p99_ns"`
	Max   time.Duration `json:"max_ns"`
}

// Recovery returns, for each kind of fault, how long it took until all shards accepted writes:
// since the node's death, or for other faults since they were undone.
func (r *Run) Recovery() []Recovery {
	times := make(map[string][]time.Duration)
	faults := slices.SortedStableFunc(slices.Values(r.Faults), func(a, b nemesis.Record) int {
		return cmp.Or(cmp.Compare(a.Round, b.Round), cmp.Compare(a.End, b.End))
	})
	for i, f := range faults {
		if lastOfRound := i == len(faults)-1 || faults[i+1].Round != f.Round; !lastOfRound || !f.Awaited {
			continue
		}
		before := func(other nemesis.Record) bool { return r.overlap(other, f) }
		after := func(other nemesis.Record) bool { return r.overlap(f, other) }
		if slices.ContainsFunc(faults[:i], before) || slices.ContainsFunc(faults[i+1:], after) {
			f.Kind = severalFaults
		}
		times[f.Kind] = append(times[f.Kind], recovered(r.Probes, recoveryFrom(f)))
	}
	var out []Recovery
	for kind, all := range times {
		slices.Sort(all)
		at := func(q float64) time.Duration { return all[min(len(all)-1, int(q*float64(len(all))))] }
		from := "its end"
		if minority(kind) {
			from = "its beginning"
		}
		out = append(out, Recovery{kind, len(all), from, at(0.5), at(0.99), all[len(all)-1]})
	}
	slices.SortFunc(out, func(a, b Recovery) int { return cmp.Compare(a.Kind, b.Kind) })
	return out
}

// severalFaults is the kind of a recovery that cannot be attributed to one fault.
const severalFaults = "several faults"

// overlap reports whether an earlier fault may still have had an effect when the next one began.
// The nemesis may have waited in between: it goes on after a while if writes succeed, but stay slow.
func (r *Run) overlap(earlier, next nemesis.Record) bool {
	return earlier.Round == next.Round || earlier.End+int64(recovered(r.Probes, earlier.End)) > next.Begin
}

// minority reports whether a kind of fault leaves a majority that can work without the
// affected nodes.
func minority(kind string) bool {
	return kind == nemesis.KillNode || kind == nemesis.KillLeader || kind == nemesis.PowerOne
}

func recoveryFrom(f nemesis.Record) int64 {
	if minority(f.Kind) {
		return f.Begin
	}
	return f.End
}

// recovered is the time from a moment to the end of the first probe that began after
// it: probes are the times when one succeeded, and one takes probeTime at most.
func recovered(probes []int64, from int64) time.Duration {
	at, _ := slices.BinarySearch(probes, from)
	for ; at < len(probes); at++ {
		if at > 0 && probes[at-1] >= from || at == len(probes)-1 {
			return time.Duration(probes[at] - from)
		}
	}
	return 0
}

func (r Recovery) String() string {
	ms := func(d time.Duration) time.Duration { return d.Round(time.Millisecond) }
	return fmt.Sprintf("%-32s %4d  p50 %8v  p99 %8v  max %8v  from %s", r.Kind, r.Times, ms(r.P50), ms(r.P99), ms(r.Max), r.From)
}
