//go:build linux

package report

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/manykv/manykv/jepsen/check"
	"github.com/manykv/manykv/jepsen/nemesis"
)

// Recovery is how long it took after faults of a kind until every shard accepted writes.
// It only includes rounds after which the nemesis waited. If another fault may have had an effect in
// that time, the kind is "several faults".
type Recovery struct {
	Kind  string        `json:"kind"`
	Times int           `json:"times"`
	Never int           `json:"never,omitempty"` // how many of them never ended; the durations leave those out
	From  string        `json:"from"`            // what the time is counted from
	P50   time.Duration `json:"p50_ns"`
	P99   time.Duration `json:"p99_ns"`
	Max   time.Duration `json:"max_ns"`
}

// never is the end of an outage after which no write has succeeded.
const never = math.MaxInt64

// outage is the time from a fault until the end of the first write that began after it.
type outage struct {
	kind     string
	round    int
	from, to int64
}

// outages returns one for each round after which the nemesis waited.
func (r *Run) outages() (all []outage) {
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
		all = append(all, outage{f.Kind, f.Round, recoveryFrom(f), r.resumed(recoveryFrom(f))})
	}
	return all
}

// Recovery returns, for each kind of fault, how long it took until all shards accepted writes:
// since the node's death, or for other faults since they were undone.
func (r *Run) Recovery() (out []Recovery) {
	byKind := make(map[string][]outage)
	for _, o := range r.outages() {
		byKind[o.kind] = append(byKind[o.kind], o)
	}
	for _, kind := range slices.Sorted(maps.Keys(byKind)) {
		out = append(out, summarise(kind, byKind[kind]))
	}
	return out
}

func summarise(kind string, outages []outage) Recovery {
	var times []time.Duration
	for _, o := range outages {
		if o.to != never {
			times = append(times, time.Duration(o.to-o.from))
		}
	}

	r := Recovery{Kind: kind, Times: len(outages), Never: len(outages) - len(times), From: "its end"}
	r.P50, r.P99, r.Max = quantile(times, 0.5), quantile(times, 0.99), quantile(times, 1)
	if minority(kind) {
		r.From = "its beginning"
	}
	return r
}

// quantile sorts some durations, and returns one of them, or 0 if there are none.
func quantile(all []time.Duration, q float64) time.Duration {
	if len(all) == 0 {
		return 0
	}
	slices.Sort(all)
	return all[min(len(all)-1, int(q*float64(len(all))))]
}

// CheckRecoveries compares each recovery with the promised bound. If all have kept it, the text describes the closest.
func (r *Run) CheckRecoveries() (text string, err error) {
	outages, closest := r.outages(), -1.0
	for _, o := range outages {
		if o.to == never {
			err = errors.Join(err, fmt.Errorf("round %d (%s): writes never resumed", o.round, o.kind))
			continue
		}

		since, roundTrip, sync := r.conditions(o)
		took, bound := time.Duration(o.to-since), check.RecoveryBound(roundTrip, sync)
		figures := fmt.Sprintf("round %d (%s) took %v once a quorum could talk, with a bound of %v (round trip %v, sync %v)",
			o.round, o.kind, ms(took), ms(bound), ms(roundTrip), ms(sync))
		if took > bound {
			err = errors.Join(err, errors.New(figures))
		}
		if share := took.Seconds() / bound.Seconds(); share > closest {
			closest, text = share, "; the closest: "+figures
		}
	}
	return fmt.Sprintf("%d recoveries%s", len(outages), text), err
}

// conditions returns since when a quorum could talk during an outage, and the median round trip and sync from then on.
func (r *Run) conditions(o outage) (since int64, roundTrip, sync time.Duration) {
	since = o.from
	var roundTrips, syncs []time.Duration
	for _, s := range r.Samples {
		switch {
		case s.End < o.from || s.Begin > o.to:
		case s.Promised:
			roundTrips, syncs = append(roundTrips, s.RoundTrip), append(syncs, s.Sync)
		default:
			since, roundTrips, syncs = min(s.End, o.to), nil, nil
		}
	}
	return since, quantile(roundTrips, 0.5), quantile(syncs, 0.5)
}

// severalFaults is the kind of a recovery that cannot be attributed to one fault.
const severalFaults = "several faults"

// overlap reports whether an earlier fault may still have had an effect when the next one began.
func (r *Run) overlap(earlier, next nemesis.Record) bool {
	return earlier.Round == next.Round || r.resumed(earlier.End) > next.Begin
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

// resumed returns the end of the first probe that began after a moment.
func (r *Run) resumed(from int64) int64 {
	for _, p := range r.Probes {
		if p.Begin >= from {
			return p.End
		}
	}
	return never
}

func ms(d time.Duration) time.Duration { return d.Round(time.Millisecond) }

// Percentile returns P50 or P99 as text, or "never" if no recovery has ended.
func (r Recovery) Percentile(d time.Duration) string {
	if r.Never == r.Times {
		return "never"
	}
	return ms(d).String()
}

// Longest returns Max as text, or "never".
func (r Recovery) Longest() string {
	if r.Never > 0 {
		return "never"
	}
	return ms(r.Max).String()
}

func (r Recovery) String() string {
	p50, p99 := r.Percentile(r.P50), r.Percentile(r.P99)
	return fmt.Sprintf("%-32s %4d  p50 %8s  p99 %8s  max %8s  from %s", r.Kind, r.Times, p50, p99, r.Longest(), r.From)
}
