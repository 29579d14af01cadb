package traffic

import (
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	"github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/kv"
)

func advance(s *Sampler) {
	s.Advance(time.Second, func(id uint64) string { return "b" + strconv.FormatUint(id, 10) })
}

func topOf(shown func(string) bool, nodes ...*Sampler) kv.Top {
	var reports []Report
	for _, s := range nodes {
		reports = append(reports, s.Report())
	}
	return Merge(reports).Top(10, shown)
}

func all(string) bool { return true }

// near fails unless got is within a share of want. The shares in these tests are at least six standard deviations.
func near(t *testing.T, what string, got, want, share float64) {
	t.Helper()
	if math.Abs(got-want) > want*share {
		t.Errorf("%s: got %.1f, want %.1f", what, got, want)
	}
}

// getMany returns a served read of a bucket's keys.
func getMany(bucket uint64, keys []string, valueBytes int) (request, answer []byte) {
	w := wire.NewAnswer(nil, nil, 1)
	w.OpenPart(&wire.PartAnswer{Shard: 1})
	for range keys {
		w.Found(1, make([]byte, valueBytes))
	}
	w.ClosePart()
	return (&wire.Request{Op: wire.OpGet, Bucket: bucket, Parts: []wire.Part{{Shard: 1, Keys: keys}}}).Append(nil), w.Bytes()
}

// setMany returns a write of a bucket's keys, with the outcome of its command.
func setMany(bucket uint64, keys []string, valueBytes int, outcome kv.Outcome) (request, answer []byte) {
	var pairs []kv.Pair
	for _, key := range keys {
		pairs = append(pairs, kv.Pair{Key: key, Value: make([]byte, valueBytes)})
	}
	w := wire.NewAnswer(nil, nil, 1)
	w.Part(&wire.PartAnswer{Shard: 1, Results: []wire.Result{{Outcome: outcome}}})
	part := wire.Part{Shard: 1, Commands: [][]byte{codec.AppendSet(nil, codec.Origin{}, bucket, pairs)}}
	return (&wire.Request{Op: wire.OpSet, Parts: []wire.Part{part}}).Append(nil), w.Bytes()
}

func someKeys(n int) (keys []string) {
	for range n {
		keys = append(keys, "key-"+strconv.Itoa(rand.N(5_000_000)))
	}
	return keys
}

// The hot key is spread over three nodes, and arrives by the ID and by the name of its bucket.
func TestAKeyWithOnePercentIsFoundAmongFiveMillion(t *testing.T) {
	nodes := []*Sampler{NewSampler(), NewSampler(), NewSampler()}
	for range windowSlices {
		for _, s := range nodes {
			for i, key := range someKeys(20_000) {
				a := Access{User: "ann", Bucket: "b1"}
				if i%200 == 0 {
					a = Access{User: "ann", BucketID: 1}
				}
				if i%100 == 0 {
					key = "hot"
				}
				s.Count(a, key)
			}
			advance(s)
		}
	}
	top := topOf(all, nodes...)
	if len(top.Keys) == 0 || top.Keys[0].Key != "hot" || top.Keys[0].User != "ann" {
		t.Fatalf("got the keys %+v, want ann's hot key first", top.Keys)
	}
	near(t, "reads of the hot key", top.Keys[0].Reads, 600, 0.45)
	near(t, "reads of the bucket", top.Buckets[0].Reads, 60_000, 0.05)
	for _, cold := range top.Keys[1:] {
		if cold.Reads > 10 {
			t.Errorf("got %+v, which was read once or twice", cold)
		}
	}
}

func TestCallsOfAllSizesAreEstimatedWithoutBias(t *testing.T) {
	s := NewSampler()
	light := "light"
	for s.loadOf(light) == s.loadOf("heavy") {
		light += "er"
	}
	calls := func(user string, n int) func(request, answer []byte) {
		return func(request, answer []byte) {
			for range n {
				s.CountCall(user, wire.MethodParts, request, answer)
			}
		}
	}
	for range windowSlices {
		for range 10 {
			calls("heavy", 1000)(getMany(1, someKeys(1), 10))
			calls("heavy", 100)(setMany(2, someKeys(10), 4000, kv.OutcomeApplied))
			calls("heavy", 500)(getMany(5, someKeys(2), 10_000))
		}
		calls("heavy", 1)(getMany(3, []string{"large"}, certainBytes))
		calls(light, 7)(getMany(4, []string{"k"}, 9))
		calls(light, 1)(setMany(4, []string{"k"}, 9, kv.OutcomeNotApplied))
		redirected, _ := getMany(4, []string{"k"}, 9)
		q, _ := wire.DecodeRequest(redirected)
		calls(light, 1)(redirected, wire.RefuseParts(nil, q, nil, wire.Verdict{Status: wire.StatusNotLeader}))
		advance(s)
	}
	only := func(bucket string) kv.Top { return topOf(func(name string) bool { return name == bucket }, s) }
	near(t, "single reads", only("b1").Buckets[0].Reads, 10_000, 0.2)
	near(t, "batched writes", only("b2").Buckets[0].Writes, 10_000, 0.2)
	near(t, "their bytes", only("b2").Buckets[0].Bytes, 10_000*4011, 0.2)
	near(t, "batched reads", only("b5").Buckets[0].Reads, 10_000, 0.2)
	near(t, "rare large reads", only("b3").Buckets[0].Reads, 1, 1e-9)
	if got, want := topOf(all, s).Values[0], (kv.LargeValue{Bucket: "b3", Key: "large", User: "heavy", Bytes: certainBytes}); got != want {
		t.Errorf("the largest value is %+v, want %+v", got, want)
	}
	top := only("b4")
	if len(top.Users) != 1 || top.Users[0].User != light || len(top.Keys) != 1 || len(top.Values) != 1 {
		t.Fatalf("got %+v, want only the light user with its key and value", top)
	}
	near(t, "light reads", top.Keys[0].Reads, 7, 1e-9)
	near(t, "refused writes", top.Keys[0].Writes, 0, 0)
	for range 2 * valueSlices {
		advance(s)
	}
	if top := topOf(all, s); len(top.Buckets)+len(top.Keys)+len(top.Values) > 0 {
		t.Errorf("got %+v after two idle minutes", top)
	}
}

func TestMemoryIsBounded(t *testing.T) {
	s := NewSampler()
	long := strings.Repeat("é", 1000)
	const n = 3 * maxKeys
	for i := range n { // large values are always sampled
		s.Count(Access{Bucket: strconv.Itoa(i), ValueBytes: certainBytes}, long+strconv.Itoa(i))
	}
	if len(s.open.keys) > maxKeys || len(s.open.flows) > maxFlows+1 {
		t.Errorf("got %d keys and %d flows", len(s.open.keys), len(s.open.flows))
	}
	advance(s)
	distinct := make(map[string]bool)
	for _, r := range s.Report().Keys {
		distinct[r.Key] = true
		if len(r.Key) > maxKeyBytes || !utf8.ValidString(r.Key) {
			t.Fatalf("got the key %q", r.Key)
		}
	}
	if len(distinct) != keptKeys {
		t.Errorf("got %d different keys, want %d", len(distinct), keptKeys)
	}
	buckets, _ := s.Counters()
	if len(buckets) != MaxSeries+1 || buckets[Other].Reads != n-MaxSeries {
		t.Errorf("got %d series with %v in other, want all %d reads in %d", len(buckets), buckets[Other], n, MaxSeries+1)
	}
}

func TestSeriesFollowTheLoadAndNeverGoBackwards(t *testing.T) {
	s := NewSampler()
	highest := make(map[string]float64)
	second := func(reads int, buckets ...string) map[string]Counts {
		for _, bucket := range slices.Repeat(buckets, reads) {
			s.Count(Access{Bucket: bucket, ValueBytes: certainBytes}, "k")
		}
		advance(s)
		totals, _ := s.Counters()
		for label, c := range totals {
			if c.Reads < highest[label] {
				t.Errorf("%s fell from %v to %v", label, highest[label], c.Reads)
			}
			highest[label] = c.Reads
		}
		return totals
	}
	var many []string
	for i := range MaxSeries - 1 {
		many = append(many, fmt.Sprint("b", i))
	}
	second(5, "other")
	second(6, many...)
	if got := second(7, "late"); got["late"].Reads != 0 || got[Other].Reads != 7 || got["name:other"].Reads != 5 {
		t.Errorf("got %v, want late in other, because it is hardly busier than the bucket called other", got)
	}
	if got := second(11, "late"); got["late"].Reads != 11 || got["name:other"].Reads != 0 || len(got) != MaxSeries+1 {
		t.Errorf("got %v, want late instead of the quietest", got)
	}
	if got := second(20, "other"); got["name:other"].Reads != 25 {
		t.Errorf("got %v, want the series to continue", got)
	}
	if _, users := s.Counters(); len(users) != 2 || users[":anonymous"].Reads == 0 {
		t.Errorf("got the users %v, want anonymous clients and other", users)
	}
}

// BenchmarkCountCall measures the cost for a call of 100 × 256 B, including Advance, at several loads of a node.
// BenchmarkBatch in package cluster measures such calls as a whole.
func BenchmarkCountCall(b *testing.B) {
	var gets, sets [256][2][]byte
	for i := range gets {
		gets[i][0], gets[i][1] = getMany(1, someKeys(100), 256)
		sets[i][0], sets[i][1] = setMany(1, someKeys(100), 256, kv.OutcomeApplied)
	}
	run := func(name string, count func(s *Sampler, i int)) {
		for _, keysPerSecond := range []int{300, 20_000, 200_000} {
			b.Run(fmt.Sprintf("%s/keys_per_second=%d", name, keysPerSecond), func(b *testing.B) {
				s := NewSampler()
				for i := 0; b.Loop(); i++ {
					count(s, i%len(gets))
					if i%(keysPerSecond/100) == 0 {
						advance(s)
					}
				}
			})
		}
	}
	run("get", func(s *Sampler, i int) { s.CountCall("app", wire.MethodParts, gets[i][0], gets[i][1]) })
	run("set", func(s *Sampler, i int) { s.CountCall("app", wire.MethodParts, sets[i][0], sets[i][1]) })
	request, answer := getMany(1, someKeys(2000), 256) // always decoded; counts as 20 calls
	run("large_get", func(s *Sampler, i int) {
		if i%20 == 0 {
			s.CountCall("app", wire.MethodParts, request, answer)
		}
	})
	keys := someKeys(100 * len(gets))
	run("gateway", func(s *Sampler, i int) {
		for _, key := range keys[100*i:][:100] {
			s.Count(Access{User: "app", Bucket: "b", ValueBytes: 256}, key)
		}
	})
}
