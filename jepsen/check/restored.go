package check

import (
	"errors"
	"fmt"
	"slices"
	"sort"
	"strings"
	"time"
)

const (
	// RestoreTolerance is how close to a restored moment a call must be for its write to be optional.
	RestoreTolerance = time.Second
	// expiryTolerance is how much an expiry may differ from its call's: by RestoreTolerance, by the duration of the
	// restore's own write, and by the drift of a fast clock since then.
	expiryTolerance = 5 * time.Second
)

// Write is an atomic write that was applied.
type Write struct {
	Began, Acknowledged time.Time
	Pairs               map[string]*Pair // nil deletes the key
}

// Pair is what a key holds.
type Pair struct {
	Content string // identifies the type and the value
	// The pair expires between these times; both are zero if it persists.
	Earliest, Latest time.Time
}

func (p *Pair) String() string {
	switch {
	case p == nil:
		return "nothing"
	case p.Earliest.IsZero():
		return p.Content
	}
	return fmt.Sprintf("%s until %s", p.Content, p.Earliest.UTC().Format(time.TimeOnly))
}

// after returns the pair as a full backup may have found it some time after its write. TTLs run by shard time, which
// can miss an outage during other faults, and is fast on some nodes.
func (p *Pair) after(age time.Duration) *Pair {
	if p == nil || p.Earliest.IsZero() {
		return p
	}
	const maxDrift = 10 // a fast clock gains less than a tenth
	return &Pair{Content: p.Content, Earliest: p.Earliest.Add(-age / maxDrift), Latest: p.Latest.Add(age)}
}

func (p *Pair) matches(q *Pair) bool {
	if p == nil || q == nil {
		return p == q
	}
	return p.Content == q.Content && p.Earliest.Sub(q.Latest) <= expiryTolerance && q.Earliest.Sub(p.Latest) <= expiryTolerance
}

// Restored checks the pairs that a restore of a moment has yielded, against the writes that one sequential writer made
// in one shard. The pairs must be the result of a prefix of the writes. That prefix must have every write that was
// acknowledged RestoreTolerance before the moment, and none that began RestoreTolerance after it.
func Restored(writes []Write, at time.Time, got map[string]*Pair) error {
	shortest := sort.Search(len(writes), func(i int) bool { return writes[i].Acknowledged.After(at.Add(-RestoreTolerance)) })
	longest := sort.Search(len(writes), func(i int) bool { return !writes[i].Began.Before(at.Add(RestoreTolerance)) })
	want := make(map[string]*Pair)
	var fewest []string
	closest := 0
	for n := 0; n <= longest; n++ {
		if n > 0 {
			for key, p := range writes[n-1].Pairs {
				want[key] = p.after(max(0, at.Sub(writes[n-1].Began)))
			}
		}
		if n < shortest {
			continue
		}
		found := differences(got, want)
		if len(found) == 0 {
			return nil
		}
		if fewest == nil || len(found) < len(fewest) {
			fewest, closest = found, n
		}
	}
	const maxNamed = 5
	slices.Sort(fewest)
	return fmt.Errorf("the pairs are not the result of the first %d to %d writes; compared with the first %d, %d keys differ: %s",
		shortest, longest, closest, len(fewest), strings.Join(fewest[:min(len(fewest), maxNamed)], "; "))
}

func differences(got, want map[string]*Pair) (found []string) {
	for key, w := range want {
		if !w.matches(got[key]) {
			found = append(found, fmt.Sprintf("%s has %v, want %v", key, got[key], w))
		}
	}
	for key, g := range got {
		if _, written := want[key]; !written {
			found = append(found, fmt.Sprintf("%s has %v, want nothing", key, g))
		}
	}
	return found
}

// Period is a span of moments that an archive can restore, including both ends.
type Period struct {
	From time.Time `json:"from"`
	To   time.Time `json:"to"`
}

const (
	// minRestorableShare keeps an archive from passing whose gaps are justified, but hardly ever end.
	minRestorableShare = 0.2
	// shortRun is the length below which half that share suffices: such a run can be one series of power cuts.
	shortRun = 3 * time.Minute
)

// ErrLowCoverage means that an archive has too many gaps, whether or not its data is right.
var ErrLowCoverage = errors.New("too little of the run can be restored")

// Restorable returns the share of a run that an archive's periods cover. It returns an error if that is too little, or
// if the periods end before the run.
func Restorable(periods []Period, began, ended time.Time) (share float64, err error) {
	var covered time.Duration
	for i, p := range periods {
		if p.To.Before(p.From) || i > 0 && p.From.Before(periods[i-1].To) {
			return 0, fmt.Errorf("the periods are out of order: %v", periods)
		}
		covered += max(0, min(p.To.Sub(began), ended.Sub(began))-max(p.From.Sub(began), 0))
	}
	share = covered.Seconds() / ended.Sub(began).Seconds()
	want := minRestorableShare
	if ended.Sub(began) < shortRun {
		want /= 2
	}
	switch {
	case len(periods) == 0 || periods[len(periods)-1].To.Before(ended):
		return share, fmt.Errorf("no moment from the end of the run on, %v, can be restored: the periods are %v", ended.UTC(), periods)
	case share < want:
		return share, fmt.Errorf("%w: %.0f %%, want at least %.0f %%", ErrLowCoverage, 100*share, 100*want)
	}
	return share, nil
}
