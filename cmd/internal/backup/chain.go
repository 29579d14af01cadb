package backup

import (
	"cmp"
	"crypto/rand"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/manykv/manykv/sharding"
)

// An archive is what a backup process writes into a directory (docs/decisions/backups.md):
//
//	follow-NUMBER.changes      a segment: the changes of all shards in some seconds
//	follow-NUMBER-ID.base      a backup of all or some slots, to which the segments from NUMBER on apply
//	follow-NUMBER-ID.marker    an empty file beside each base; see marker.go
//
// A base is no snapshot at one moment, and need not be. A change has the whole new pair, so replaying changes that
// the base includes already does no harm. The changes only have to begin before the base, and end after it.

const archivePrefix = "follow-"

var archivePattern = regexp.MustCompile(`^` + archivePrefix + `(\d{12})(\.changes|-[0-9a-z]{8}\.(?:base|marker))$`)

// segmentName has no random part, so that two backup processes of one directory collide.
func segmentName(number uint64) string { return fmt.Sprintf("%s%012d.changes", archivePrefix, number) }

func baseName(segment uint64) string {
	return fmt.Sprintf("%s%012d-%s.base", archivePrefix, segment, strings.ToLower(rand.Text()[:8]))
}

// parseArchiveName returns the number in the name of an archive's file, or 0 for other files.
func parseArchiveName(name string) (number uint64, isSegment bool) {
	found := archivePattern.FindStringSubmatch(name)
	if found == nil {
		return 0, false
	}
	number, _ = strconv.ParseUint(found[1], 10, 64) // the pattern allows only digits
	return number, found[2] == ".changes"
}

// Moment is a time by the backup process's clock, in milliseconds since 1970.
type Moment int64

// MomentOf returns the moment of a time.
func MomentOf(t time.Time) Moment { return Moment(t.UnixMilli()) }

// Time returns the moment in UTC.
func (m Moment) Time() time.Time { return time.UnixMilli(int64(m)).UTC() }

func (m Moment) String() string { return m.Time().Format("2006-01-02T15:04:05.999Z") }

const (
	// tolerance is how far the moment of a change may lie outside the call that made it.
	tolerance Moment = 1000
	// maxUncertainty is the longest span whose middle may stand for any time in it. It leaves a margin for clocks
	// that drift.
	maxUncertainty = tolerance * 3 / 2
	// maxGaps and maxSuspects bound the size of a Chain.
	maxGaps     = 256
	maxSuspects = 256
)

// Chain is the state of an archive at the end of a segment. It is not encrypted, so it has no names, keys or values.
type Chain struct {
	Number   uint64 `json:"number"`   // of the segment, from 1
	ID       string `json:"id"`       // random
	Previous string `json:"previous"` // the ID of the previous segment

	WriterSince uint64 `json:"writer_since,omitempty"` // the first segment of the process that wrote this one; see rival.go
	NextDue     Moment `json:"next_due,omitempty"`     // when that process should have stored the next; 0: it has stopped

	Since Moment `json:"since"` // the files for earlier moments may have been deleted, and their gaps dropped
	Until Moment `json:"until"` // all changes up to this moment are in this segment, in earlier ones or in gaps
	Gaps  []Gap  `json:"gaps"`
	Bases []Base `json:"bases"` // the newest full base, and the partial ones after it

	KeptFrom Moment   `json:"kept_from,omitempty"` // the earliest moment that has not expired; 0: Since
	Delays   []Delay  `json:"delays,omitempty"`    // how long the files of withdrawn moments must stay; see retention.go
	Checked  uint64   `json:"checked,omitempty"`   // the segment up to which an audit has read all links
	Suspects []string `json:"suspects,omitempty"`  // the files that were unreadable, or followed a hole or fork

	LongestKey int `json:"longest_key,omitempty"` // the size of the longest key in all segments so far

	Shards          []Position `json:"shards"`
	CatalogueDigest []byte     `json:"catalogue_digest"`
	CatalogueUntil  Moment     `json:"catalogue_until"` // the catalogue had that digest at this moment
	CatalogueIn     uint64     `json:"catalogue_in"`    // the newest segment that has a catalogue
	Meta            Position   `json:"meta,omitzero"`   // the position in the meta group's log

	Written int64 `json:"written"` // the work of replaying all segments and partial bases so far, in bytes

	RetentionTime Moment `json:"retention_time,omitempty"` // the moment from which retention counts back; see clock.go
	ClockBehind   bool   `json:"clock_behind,omitempty"`   // whether the clock was behind the archive
}

// Gap is a span of moments that cannot be restored. From and To themselves are not part of it.
type Gap struct {
	From Moment `json:"from"`
	To   Moment `json:"to,omitempty"` // 0: the gap is open, until a base has its slots

	Cause Cause `json:"cause,omitempty"` // the reason why the gap began

	// Slots and Segment are those of an open gap: whose changes were missed, and when that was last noticed.
	Slots   sharding.Range `json:"slots,omitzero"`
	Segment uint64         `json:"segment,omitempty"`
}

func (g Gap) isOpen() bool { return g.To == 0 }

func (g Gap) contains(at Moment) bool { return g.From < at && (g.isOpen() || at < g.To) }

// Base is a backup in an archive.
type Base struct {
	Name    string           `json:"name"`
	Slots   []sharding.Range `json:"slots,omitempty"` // none: all
	Segment uint64           `json:"segment"`         // the first segment to replay
	Ready   Moment           `json:"ready"`           // it has no change of a later moment
	Bytes   int64            `json:"bytes"`           // of keys and values
	Written int64            `json:"written"`         // Chain.Written when it began

	Encrypted Fingerprint `json:"encrypted,omitzero"` // the file's fingerprint; zero if plain or from older programs
	Marked    bool        `json:"marked,omitempty"`   // whether it was written with a marker; 1.4.0 writes none
}

// Position is how far a shard has been followed.
type Position struct {
	Shard sharding.Shard `json:"shard"`
	Slots sharding.Range `json:"slots"`

	// Parent and SplitIndex tell from which shard it was split off, and at which index.
	Parent     sharding.Shard `json:"parent,omitempty"`
	SplitIndex uint64         `json:"born,omitempty"`

	Index uint64 `json:"index"` // in the shard's log
	Time  uint64 `json:"time"`  // the shard time at Index; 0: unknown
	Until Moment `json:"until"` // Index includes all writes that were acknowledged before this moment
	Last  Moment `json:"last"`  // of the newest change

	Skip uint32 `json:"skip,omitempty"` // the number of changes read of an entry after Index that exceeds a page

	// In this term, a moment is the shard time plus an offset. These were its bounds before the unread changes.
	Term      uint64 `json:"term"`
	MinOffset Moment `json:"min_offset"`
	MaxOffset Moment `json:"max_offset"`
}

func (c *Chain) clone() *Chain {
	copied := *c
	copied.Gaps = slices.Clone(c.Gaps)
	copied.Bases = slices.Clone(c.Bases)
	copied.Shards = slices.Clone(c.Shards)
	return &copied
}

// keptFrom returns the earliest moment that has not expired. The gap before the first base begins
// at 0.
func (c *Chain) keptFrom() Moment { return cmp.Or(c.KeptFrom, c.Since, 1) }

// hasValidBases reports whether a walk from the bases to earlier segments makes progress.
func (c *Chain) hasValidBases() bool {
	inFuture := func(b Base) bool { return b.Segment > c.Number }
	return len(c.Bases) == 0 || c.Bases[0].Slots == nil && len(c.Shards) > 0 && !slices.ContainsFunc(c.Bases, inFuture)
}

// openGap records that changes of some slots after a moment were missed.
func (c *Chain) openGap(slots sharding.Range, from Moment) {
	for i := range c.Gaps {
		if g := &c.Gaps[i]; g.isOpen() && g.Slots == slots {
			g.Segment = c.Number // a base that is being written does not close it
			return
		}
	}
	c.Gaps = append(c.Gaps, Gap{From: from, Slots: slots, Segment: c.Number})
}

// completeUntil returns the moment up to which all shards and the catalogue have been read.
func (c *Chain) completeUntil() Moment {
	until := c.CatalogueUntil
	for i := range c.Shards {
		until = min(until, c.Shards[i].Until)
	}
	return until
}

// newestChange returns a moment that no change in the archive is later than.
func (c *Chain) newestChange() Moment {
	newest := c.CatalogueUntil
	for i := range c.Shards {
		newest = max(newest, c.Shards[i].Until, c.Shards[i].Last)
	}
	return newest
}

// addBase records a complete base, and closes the gaps that began before it.
func (c *Chain) addBase(b Base) {
	if b.Slots == nil {
		c.Bases = nil
	} else {
		c.Written += b.Bytes
	}
	c.Bases = append(c.Bases, b)
	for i, g := range c.Gaps {
		if g.isOpen() && g.Segment < b.Segment && b.covers(g.Slots) {
			c.Gaps[i] = Gap{From: g.From, To: b.Ready, Cause: g.Cause}
		}
	}
}

func (b *Base) covers(slots sharding.Range) bool {
	covered := 0
	for _, r := range b.Slots {
		covered += max(0, int(min(r.Last, slots.Last))-int(max(r.First, slots.First))+1)
	}
	return b.Slots == nil || covered == slots.Slots()
}

// distinctBases sorts bases from old to new, and removes duplicates.
func distinctBases(bases []Base) []Base {
	slices.SortFunc(bases, func(a, b Base) int { return cmp.Compare(a.Segment, b.Segment) })
	return slices.CompactFunc(bases, func(a, b Base) bool { return a.Name == b.Name })
}

// tidyGaps sorts the gaps, joins closed ones that overlap, and forgets those before Since. Beyond
// maxGaps it joins the oldest, too. That costs no moments, because the inventory then reads earlier
// segments.
func (c *Chain) tidyGaps() {
	slices.SortFunc(c.Gaps, func(a, b Gap) int { return cmp.Compare(a.From, b.From) })
	var open, closed []Gap
	for _, g := range c.Gaps {
		switch n := len(closed); {
		case g.isOpen():
			open = append(open, g)
		case g.To <= c.Since:
		case n > 0 && g.From < closed[n-1].To:
			closed[n-1].To = max(closed[n-1].To, g.To)
		default:
			closed = append(closed, g)
		}
	}
	if excess := len(closed) - maxGaps; excess > 0 {
		closed[excess].From = closed[0].From
		closed = closed[excess:]
	}
	c.Gaps = slices.Concat(closed, open)
}

// gapsKnownFrom returns the moment before which tidyGaps may have dropped or joined gaps.
func (c *Chain) gapsKnownFrom() Moment {
	if len(c.Gaps) >= maxGaps {
		return max(c.Since, c.Gaps[0].To)
	}
	return c.Since
}

// Period is a span of moments that can be restored, including both ends.
type Period struct {
	From time.Time `json:"from"`
	To   time.Time `json:"to"`
}

// periods returns the moments that the chain has recorded. Only the inventory knows whether their
// files exist.
func (c *Chain) periods() []Period {
	if len(c.Bases) == 0 {
		return nil
	}
	return periodsBetween(max(c.Since, c.keptFrom()), c.Until, c.Gaps)
}

// periodsBetween returns the moments from one to another that are in no gap, from old to new.
func periodsBetween(from, until Moment, gaps []Gap) (all []Period) {
	for _, g := range slices.SortedFunc(slices.Values(gaps), func(a, b Gap) int { return cmp.Compare(a.From, b.From) }) {
		if !g.contains(g.From + 1) {
			continue
		}
		if to := min(g.From, until); from <= to {
			all = append(all, Period{From: from.Time(), To: to.Time()})
		}
		if g.isOpen() {
			return all
		}
		from = max(from, g.To)
	}
	if from <= until {
		all = append(all, Period{From: from.Time(), To: until.Time()})
	}
	return all
}

// latestOf returns the last moment of some periods, or 0.
func latestOf(periods []Period) Moment {
	if len(periods) == 0 {
		return 0
	}
	return MomentOf(periods[len(periods)-1].To)
}

func hasMoment(periods []Period, at Moment) bool {
	return slices.ContainsFunc(periods, func(p Period) bool { return MomentOf(p.From) <= at && at <= MomentOf(p.To) })
}

func overlap(a, b sharding.Range) bool { return a.First <= b.Last && b.First <= a.Last }
