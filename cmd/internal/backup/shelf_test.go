package backup

import (
	"bytes"
	"context"
	"io"
	"io/fs"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/sharding"
)

// shelf is a storage in memory.
type shelf struct {
	mu       sync.Mutex // guards the fields below
	files    map[string][]byte
	opened   int
	readOnly bool
}

type shelfFile struct {
	bytes.Buffer
	on   *shelf
	name string
}

func (f *shelfFile) Abort() {}

func (f *shelfFile) Commit(context.Context) error {
	f.on.mu.Lock()
	defer f.on.mu.Unlock()
	if f.on.readOnly {
		return fs.ErrPermission
	}
	f.on.files[f.name] = f.Bytes()
	return nil
}

func (s *shelf) create(_ context.Context, name string) (target, error) {
	return &shelfFile{on: s, name: name}, nil
}

func (s *shelf) open(_ context.Context, name string) (*stored, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.opened++
	content, ok := s.files[name]
	if !ok {
		return nil, fs.ErrNotExist
	}
	from := func(_ context.Context, offset int64) (io.ReadCloser, error) {
		return io.NopCloser(bytes.NewReader(content[offset:])), nil
	}
	return &stored{size: int64(len(content)), from: from, close: func() {}}, nil
}

func (s *shelf) list(context.Context, string) ([]string, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Collect(maps.Keys(s.files)), nil
}

func (s *shelf) remove(_ context.Context, name string) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.files, name)
	return nil
}

func (*shelf) close() {}

var (
	lowSlots  = sharding.Range{Last: sharding.Slots/2 - 1}
	highSlots = sharding.Range{First: sharding.Slots / 2, Last: sharding.Slots - 1}
)

// script is a backup process of two shards without a cluster, which a test moves step by step in
// virtual time. Segment n ends at minute n.
type script struct {
	*auditor
	t     *testing.T
	shelf *shelf
	zero  Moment
	dead  map[sharding.Shard]bool
	log   strings.Builder
}

// newScript returns a script at minute 1.
func newScript(t *testing.T) *script { return newScriptKeeping(t, 0) }

func newScriptKeeping(t *testing.T, keepFor time.Duration) *script {
	s := &script{t: t, shelf: &shelf{files: map[string][]byte{}}, dead: map[sharding.Shard]bool{}}
	s.auditor = &auditor{follower: &follower{
		Config: Config{Note: func(text string) { s.log.WriteString(text + "\n") }}.withDefaults(),
		to:     &Place{storage: s.shelf, text: "shelf/"},
		clock:  newClock(nil),
		open:   &segment{},
		chain:  &Chain{Number: 1, Shards: []Position{{Shard: 1, Slots: lowSlots}, {Shard: 2, Slots: highSlots}}},
	}}
	s.minReplayBytes = minReplayBytes
	s.zero = s.clock.now()
	s.clock.startRetention(s.zero)
	s.chain.openGap(allSlots, 0)
	s.KeepFor = keepFor
	s.runTo(1)
	return s
}

func (s *script) minute(n int) Moment { return s.zero + Moment(n)*60_000 }

// runTo stores the segments up to a minute.
func (s *script) runTo(minute int) {
	for c := s.chain; int(c.Number) <= minute; {
		now := s.minute(int(c.Number))
		time.Sleep(now.Time().Sub(s.clock.now().Time()))
		if !s.dead[sharding.Meta] {
			c.CatalogueUntil = now
		}
		for i := range c.Shards {
			if p := &c.Shards[i]; !s.dead[p.Shard] {
				p.Until, p.Last = now, now
			}
		}
		testkit.Must(s.t, s.store(s.t.Context(), s.cut()))
	}
}

// baseAt stores a base that begins with the segment of a minute, and is ready at its end.
func (s *script) baseAt(minute int, slots ...sharding.Range) string {
	s.runTo(minute - 1)
	b := Base{Name: baseName(s.chain.Number), Slots: slots, Segment: s.chain.Number, Ready: s.minute(minute)}
	empty := &segment{manifest: Manifest{Slots: slots}}
	testkit.Must(s.t, s.to.storeBase(s.t.Context(), &b, "", empty.writeTo))
	s.chain.addBase(b)
	s.runTo(minute)
	return b.Name
}

func (s *script) missAfter(minute int, slots sharding.Range) {
	s.runTo(minute)
	s.chain.openGap(slots, s.minute(minute))
}

// auditTo audits after each segment up to a minute.
func (s *script) auditTo(minute int) {
	for next := int(s.chain.Number); next <= minute; next++ {
		s.runTo(next)
		testkit.Must(s.t, s.audit(s.t.Context()))
	}
}

func (s *script) archive() *Archive {
	a, err := s.to.Archive(s.t.Context())
	testkit.Must(s.t, err)
	return a
}

// wantPeriods compares the first and last minutes of the listed periods, and returns the damage.
func (s *script) wantPeriods(minutes ...int) error {
	s.t.Helper()
	var want []Period
	for pair := range slices.Chunk(minutes, 2) {
		want = append(want, Period{From: s.minute(pair[0]).Time(), To: s.minute(pair[1]).Time()})
	}
	_, got, err := s.archive().Periods(s.t.Context())
	if !slices.Equal(got, want) {
		s.t.Errorf("got the periods %v, %v, want %v", got, err, want)
	}
	return err
}

func (s *script) wantFile(name string, exists bool) {
	s.t.Helper()
	if got := s.archive().lists(name); got != exists {
		s.t.Errorf("at minute %d, %s exists: %t, want %t\n%s", s.chain.Number-1, name, got, exists, &s.log)
	}
}

func (s *script) wantNote(text string) {
	s.t.Helper()
	if !strings.Contains(s.log.String(), text) {
		s.t.Errorf("got the log\n%swant %q in it", &s.log, text)
	}
}

// fork replaces a segment with that of another process.
func (s *script) fork(number uint64) {
	m, err := s.to.peek(s.t.Context(), segmentName(number))
	testkit.Must(s.t, err)
	m.Chain.ID = "another"
	testkit.Must(s.t, s.to.write(s.t.Context(), segmentName(number), m, (&segment{manifest: *m}).writeTo))
}
