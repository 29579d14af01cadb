package fsm

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"pgregory.net/rapid"

	"github.com/manykv/manykv/fsm/internal/apply"
	"github.com/manykv/manykv/fsm/internal/layout"
	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/kv"
)

// sweptShard is a leader's state machine with its Sweeper.
type sweptShard struct {
	t       tb
	d       *Data
	sweeper *Sweeper
	now     uint64
	log     []Entry
}

func newSweptShard(t tb, s *Store) *sweptShard {
	d := leading(t, s, 1)
	return &sweptShard{t: t, d: d, sweeper: d.NewSweeper(), now: 1000}
}

func (s *sweptShard) must(err error) {
	if err != nil {
		s.t.Fatalf("at %d: %v", s.now, err)
	}
}

func (s *sweptShard) run(commands ...[]byte) (err error) {
	for _, command := range commands {
		e := Entry{Index: s.d.Position().Index + 1, Term: 1, Time: s.now, Command: command}
		s.log = append(s.log, e)
		err = errors.Join(err, s.d.Apply([]Entry{e})[0].Err)
	}
	return err
}

func (s *sweptShard) set(bucket uint64, ttl time.Duration, keys ...string) error {
	pairs := make([]kv.Pair, len(keys))
	for i, key := range keys {
		pairs[i].Key = key
	}
	return s.run(codec.AppendSetFor(nil, codec.Origin{}, bucket, ttl, pairs))
}

func (s *sweptShard) round() [][]byte {
	commands, err := s.sweeper.Next(context.Background(), s.now, maxRoundBytes)
	s.must(err)
	return commands
}

// sweep does what is due, and returns the number of entries.
func (s *sweptShard) sweep() int {
	before := len(s.log)
	for s.sweeper.Due(s.now) {
		s.must(s.run(s.round()...))
	}
	return len(s.log) - before
}

// stored returns the expiries of the stored pairs, even expired ones, and the number of expiry rows. It leaves the write buffer alone.
func (s *sweptShard) stored() (pairs map[string]uint64, expiryRows int) {
	r, err := s.d.scan()
	s.must(err)
	pairs = make(map[string]uint64)
	for ; r.valid(); r.advance() {
		key := append(make([]byte, layout.ShardBytes), r.key()...)
		if bucket := layout.BucketOf(key); bucket != 0 {
			row, err := r.value()
			s.must(err)
			p, err := layout.SplitPair(row)
			s.must(err)
			pairs[pairName(bucket, string(key[layout.PairBytes:]))] = p.End
		} else if key[layout.BucketBytes] == layout.TagExpiry {
			expiryRows++
		}
	}
	s.must(r.close())
	return pairs, expiryRows
}

func keysNamed(prefix string, n int) (keys []string) {
	for i := range n {
		keys = append(keys, fmt.Sprint(prefix, i))
	}
	return keys
}

// Writes overtake the sweeper's commands, leaders change, and the shard splits. Exactly the expired pairs must
// be gone after each sweep, and a replica with other contents in memory must reach the same state.
func TestSweeperModel(t *testing.T) {
	ttls := []time.Duration{0, time.Millisecond, time.Second, 3 * time.Second, time.Minute, 10 * time.Minute}
	rapid.Check(t, func(t *rapid.T) {
		store := openWith(t, vfs.NewMem(), Config{ValueCacheBytes: rapid.SampledFrom([]int64{0, 1}).Draw(t, "value cache")})
		defer closeStore(t, store)
		s := newSweptShard(t, store)
		type name struct {
			bucket uint64
			key    string
		}
		want := make(map[name]uint64)
		draw := func() name {
			return name{rapid.Uint64Range(1, 2).Draw(t, "bucket"), rapid.SampledFrom([]string{lower[0], lower[1], upper[0]}).Draw(t, "key")}
		}
		var inFlight [][]byte
		check := func(*rapid.T) {
			s.must(s.run(inFlight...))
			inFlight = nil
			s.sweep()
			got, _ := s.stored()
			for n, expiry := range want {
				alive := (expiry == 0 || expiry > s.now) && !s.d.state.IsDropped(n.bucket) && s.d.state.Area().Owns(n.bucket, []byte(n.key))
				if _, found := got[pairName(n.bucket, n.key)]; found != alive {
					t.Fatalf("at %d, %v with expiry %d is stored: %t", s.now, n, expiry, found)
				}
			}
		}
		t.Repeat(map[string]func(*rapid.T){
			"set": func(t *rapid.T) {
				n, ttl := draw(), rapid.SampledFrom(ttls).Draw(t, "ttl")
				if s.set(n.bucket, ttl, n.key) == nil {
					want[n] = 0
					if ttl > 0 {
						want[n] = s.d.Time() + uint64(ttl.Milliseconds()) + 1
					}
				}
			},
			"delete": func(*rapid.T) {
				n := draw()
				_ = s.run(codec.AppendDelete(nil, codec.Origin{}, n.bucket, []string{n.key}))
				want[n] = 1
			},
			"wait": func(t *rapid.T) {
				s.now += rapid.SampledFrom([]uint64{1, 50, 999, 2900, 4000, 58_000, 560_000}).Draw(t, "ms")
			},
			"move":  func(*rapid.T) { s.must(s.d.Drain()) },
			"plan":  func(*rapid.T) { inFlight = append(inFlight, s.round()...) },
			"sweep": check,
			"name all rows": func(*rapid.T) {
				s.must(s.d.Drain())
				_, err := s.d.readExpiries(layout.ExpiryRow{}, func(f layout.ExpiryRow) bool {
					inFlight = append(inFlight, apply.AppendExpire(nil, []layout.ExpiryRow{f}))
					return true
				})
				s.must(err)
			},
			"rare": func(t *rapid.T) {
				switch rapid.IntRange(0, 3).Draw(t, "event") {
				case 0:
					s.sweeper, inFlight = s.d.NewSweeper(), nil
				case 1:
					s.must(s.run(codec.AppendSweep(nil, 2)))
				case 2:
					s.must(s.run(codec.AppendDrop(nil, 2)))
				default:
					_ = s.run(splitAt(0, half).Command)
				}
			},
		})
		check(t)
		s.checkFollower()
		s.now += uint64(time.Hour.Milliseconds())
		check(t)
		if _, rows := s.stored(); rows > 0 || s.sweeper.hasExpiries() {
			t.Fatalf("%d expiry rows are left, or the sweeper expects some", rows)
		}
	})
}

// checkFollower applies the log to another store, in two batches with a restart between them.
func (s *sweptShard) checkFollower() {
	fs := vfs.NewMem()
	store := openOn(s.t, fs)
	leading(s.t, store, 1).Apply(s.log[:len(s.log)/2])
	closeStore(s.t, store)
	store = openOn(s.t, fs)
	defer closeStore(s.t, store)
	follower := dataOf(s.t, store, 1)
	follower.Apply(s.log)
	if got, want := hashOf(s.t, follower), hashOf(s.t, s.d); got != want {
		s.t.Fatalf("the follower has %+v, the leader %+v", got, want)
	}
}

func TestAnOrphanThatIsUsedAgainStillExpires(t *testing.T) {
	s, keys := newSweptShard(t, openMem(t)), keysNamed("k", 20)
	s.must(s.set(1, time.Hour, keys...))
	s.must(s.run(codec.AppendDelete(nil, codec.Origin{}, 1, keys)))
	removal := s.round()
	s.now++
	s.must(s.set(1, time.Hour, keys...)) // into the same rows
	s.must(s.run(removal...))
	if pairs, rows := s.stored(); len(removal) != 1 || len(pairs) != len(keys) || rows != len(keys) {
		t.Fatalf("%d commands have left %d pairs and %d rows, want 1 to leave all", len(removal), len(pairs), rows)
	}
	s.now += uint64(time.Hour.Milliseconds()) + 1
	s.sweep()
	if pairs, rows := s.stored(); len(pairs)+rows > 0 {
		t.Errorf("%d pairs and %d rows are left", len(pairs), rows)
	}
}

func TestOrphansAreRemovedBeforeTheyAreDue(t *testing.T) {
	testkit.SkipIfShort(t)
	const day = 24 * time.Hour
	tokens := keysNamed("token", 3000)
	remove := codec.AppendDelete(nil, codec.Origin{}, 2, tokens)
	for name, orphan := range map[string]func(s *sweptShard) error{
		"deleted keys":   func(s *sweptShard) error { return s.run(remove) },
		"deleted bucket": func(s *sweptShard) error { return s.run(codec.AppendDrop(nil, 2)) },
		"shortened TTLs": func(s *sweptShard) error { return s.set(2, time.Second, tokens...) },
		"earlier process": func(s *sweptShard) error {
			err := errors.Join(s.run(remove), s.d.Drain())
			s.d.activity = expiryActivity{}
			err = errors.Join(err, s.d.load())
			s.sweeper = s.d.NewSweeper()
			return err
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := newSweptShard(t, openMem(t))
			s.must(errors.Join(s.set(1, day, keysNamed("a", 3000)...), s.set(2, 30*day, tokens...), s.set(1, 365*day, keysNamed("z", 3000)...)))
			if entries, lookups := s.sweep(), s.sweeper.orphans.futile; entries > 0 || lookups > 500 {
				t.Errorf("without orphans, the search took %d entries and %d lookups", entries, lookups)
			}
			s.must(orphan(s))
			s.now += 2 * searchPause
			if name == "shortened TTLs" {
				s.now *= longPauses
			}
			s.sweep()
			if pairs, rows := s.stored(); len(pairs) != 6000 || rows != 6000 {
				t.Errorf("got %d pairs and %d expiry rows, want 6000 of each", len(pairs), rows)
			}
		})
	}
}

func TestOrphansAreFoundAmongOtherRows(t *testing.T) {
	s := newSweptShard(t, openMem(t))
	for hours := 500; hours < 800; hours += 10 {
		s.must(s.set(1, time.Duration(hours)*time.Hour, keysNamed(fmt.Sprint(hours, "-"), 200)...))
	}
	s.must(s.set(2, 720*time.Hour, keysNamed("token", 10_000)...))
	s.must(s.run(codec.AppendDrop(nil, 2)))
	s.sweep()
	if pairs, rows := s.stored(); len(pairs) != 6000 || rows < 6000 || rows > 6300 {
		t.Errorf("got %d pairs and %d expiry rows, want 6000 pairs and at most 300 orphans", len(pairs), rows)
	}
}

// The keys belong to another shard, or to no bucket, by the time that the command is applied.
func TestAnOutdatedCommandRemovesNoPair(t *testing.T) {
	for name, change := range map[string][]byte{"split": splitAt(0, half).Command, "drop": codec.AppendDrop(nil, 1)} {
		s := newSweptShard(t, openMem(t))
		s.must(s.set(1, time.Second, upper[0]))
		s.now += 2000
		outdated := s.round()
		s.must(s.run(change))
		s.must(s.run(outdated...))
		if len(outdated) != 1 || s.d.activity.removed.Load() {
			t.Errorf("%s: got %d commands, want one that removes nothing", name, len(outdated))
		}
	}
}

// A batch arrives every four seconds.
func TestATrickleNeedsFewEntriesAndDrains(t *testing.T) {
	testkit.SkipIfShort(t)
	for _, ttl := range []time.Duration{40 * time.Second, 400 * time.Second} {
		s := newSweptShard(t, openMem(t))
		const batches = 200
		entries := 0
		for i := range batches {
			s.must(s.set(1, ttl, keysNamed(fmt.Sprint(i, "-"), 100)...))
			for range 80 {
				s.now += 50
				entries += s.sweep()
			}
		}
		pairs, _ := s.stored()
		if drains := s.d.store.buffers.moves.Load(); entries > 2*batches || drains > batches || len(pairs) != 100*int(ttl.Seconds())/4 {
			t.Errorf("TTL %v: %d batches took %d sweeps and %d drains, and left %d pairs", ttl, batches, entries, drains, len(pairs))
		}
	}
}

func TestSweepsKeepUpWithLargeBatches(t *testing.T) {
	testkit.SkipIfShort(t)
	s := newSweptShard(t, openMem(t))
	s.sweeper.SmallRounds = true
	const batch = 5 * apply.MaxExpireRows
	for i := range 10 {
		s.must(s.set(1, time.Millisecond, keysNamed(fmt.Sprint(i, "-"), batch)...))
		s.now += 10
		s.must(s.run(s.round()...))
	}
	if pairs, _ := s.stored(); len(pairs) > batch {
		t.Errorf("%d expired pairs are left, want at most one batch", len(pairs))
	}
}

func TestARoundFitsIntoTheFreeSpace(t *testing.T) {
	s := newSweptShard(t, openMem(t))
	s.must(s.set(1, time.Millisecond, keysNamed(strings.Repeat("k", 1000), 100)...))
	for limit, rows := range map[int]int{0: 1, 10_000: 10} {
		commands, err := s.sweeper.Next(t.Context(), s.now+10, limit)
		if got := len(slices.Concat(commands...)) / 1000; err != nil || got != rows {
			t.Errorf("within %d bytes: got %d rows, %v; want %d", limit, got, err, rows)
		}
	}
}

func TestExpireCommand(t *testing.T) {
	command := apply.AppendExpire(nil, []layout.ExpiryRow{{Due: 300, Bucket: 1, Key: []byte("a")}, {Due: 5, Bucket: 1}, {Due: 6, Bucket: 2, Key: []byte("bc")}})
	const want = "0231" + "0000000000000001" + "02" + "ac020161" + "0500" + "0000000000000002" + "01" + "06026263"
	if got := hex.EncodeToString(command); got != want {
		t.Errorf("got %s, want %s", got, want)
	}
	s := newSweptShard(t, openMem(t))
	for name, bad := range map[string][]byte{
		"cut short":     command[:len(command)-1],
		"bucket 0":      apply.AppendExpire(nil, []layout.ExpiryRow{{}}),
		"too many rows": apply.AppendExpire(nil, slices.Repeat([]layout.ExpiryRow{{Bucket: 1}}, apply.MaxExpireRows+1)),
	} {
		if err := s.run(bad); !errors.Is(err, kv.ErrInvalid) {
			t.Errorf("%s: got %v, want %v", name, err, kv.ErrInvalid)
		}
	}
}
