package traffic

import (
	"cmp"
	"maps"
	"slices"
)

// bytesPerKey is how many bytes count as much as one key when loads are compared. They take about as long to serve.
const bytesPerKey = 4 << 10

// Counts is an amount of traffic, or a rate per second.
type Counts struct {
	Reads, Writes, Bytes float64
	Misses               float64 `json:",omitempty"` // the Reads that missed the cache; only Storage counts them
}

func (c *Counts) add(more Counts, factor float64) {
	c.Reads += more.Reads * factor
	c.Writes += more.Writes * factor
	c.Bytes += more.Bytes * factor
	c.Misses += more.Misses * factor
}

func (c *Counts) load() float64 { return c.Reads + c.Writes + c.Bytes/bytesPerKey }

// Row is the traffic of a key, or that of a user in a bucket.
type Row struct {
	Counts
	Bucket string
	Key    string `json:",omitempty"`
	// User is, for a key, the winner of a weighted Boyer-Moore vote: the user with most of its load, if there is one.
	// A row for each user would hide a key that many users share.
	User    string  `json:",omitempty"`
	Lead    float64 `json:",omitempty"` // User's lead in that vote
	Largest int     `json:",omitempty"` // the size of the key's largest value

	bucketID uint64  // replaces Bucket until that is known
	variance float64 // of Reads + Writes
}

func (r *Row) largest() float64 { return float64(r.Largest) }

// reliable reports whether a row is exact or has about three samples. One sample of a cold key would look like a hot key.
func (r *Row) reliable() bool {
	keys := r.Reads + r.Writes
	return 3*r.variance <= keys*keys
}

// rowID identifies a row. name is its key or its user, depending on the table.
type rowID struct {
	bucketID     uint64
	bucket, name string
}

type table map[rowID]*Row

// add adds a multiple of r to the row with a name.
func (t table) add(name string, r *Row, factor float64) {
	id := rowID{r.bucketID, r.Bucket, name}
	sum := t[id]
	if sum == nil {
		sum = &Row{Bucket: r.Bucket, Key: r.Key, bucketID: r.bucketID}
		t[id] = sum
	}
	sum.add(r.Counts, factor)
	sum.variance += r.variance * factor * factor
	sum.Largest = max(sum.Largest, r.Largest)
	switch lead := r.Lead * factor; {
	case sum.User == r.User:
		sum.Lead += lead
	case lead < sum.Lead:
		sum.Lead -= lead
	default:
		sum.User, sum.Lead = r.User, lead-sum.Lead
	}
}

// sorted returns the rows, the heaviest first.
func (t table) sorted(weight func(*Row) float64) []*Row {
	return slices.SortedFunc(maps.Values(t), func(a, b *Row) int {
		if order := cmp.Compare(weight(b), weight(a)); order != 0 {
			return order
		}
		return cmp.Or(cmp.Compare(a.Bucket, b.Bucket), cmp.Compare(a.Key, b.Key), cmp.Compare(a.User, b.User))
	})
}

// best returns at most n rows. Half of them are the heaviest. The buckets take turns for the rest, so that a busy
// bucket does not displace everything that the users of the others may see.
func (t table) best(n int, weight func(*Row) float64) []*Row {
	rows := slices.AppendSeq(make([]*Row, 0, len(t)), maps.Values(t))
	if len(rows) <= n {
		return rows
	}
	// Most rows have equal weights. Ordering those by name, as sorted does, would be the largest cost of a sample.
	slices.SortFunc(rows, func(a, b *Row) int { return cmp.Compare(weight(b), weight(a)) })
	var turns [][]*Row
	taken := make(map[rowID]int)
	for i, r := range rows {
		bucket := rowID{bucketID: r.bucketID, bucket: r.Bucket}
		turn := taken[bucket]
		taken[bucket]++
		if turn == len(turns) {
			turns = append(turns, nil)
		}
		if i >= n/2 {
			turns[turn] = append(turns[turn], r)
		}
	}
	return slices.Concat(rows[:n/2], slices.Concat(turns...)[:n-n/2])
}

// byKey returns a table of the rows of keys, which must be distinct or the same row.
func byKey(rows []*Row) table {
	t := make(table, len(rows))
	for _, r := range rows {
		t[rowID{r.bucketID, r.Bucket, r.Key}] = r
	}
	return t
}
