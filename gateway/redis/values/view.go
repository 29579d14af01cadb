package values

import (
	"sync/atomic"

	"github.com/manykv/manykv/internal/resp"
	"github.com/manykv/manykv/kv"
)

// View has the pairs of one slot that commands read and change atomically. After its first error, the replies of later
// commands are meaningless.
type View struct {
	Pairs    []*Pair // with distinct keys
	Read     func(keys []string) ([]*kv.Item, error)
	Reads    int           // number of reads so far
	Bytes    int64         // size of the values that were read, and of those in replies, which wait for the commit
	Kept     *atomic.Int64 // bytes of all views that contribute to one reply; nil if this is the only one
	MaxBytes int64         // limit for the bytes of all those views
	Err      error
}

// ErrReadTooMuch stops commands whose values exceed View.MaxBytes.
const ErrReadTooMuch = resp.Error("ERR too large: the values that it reads and returns have too many bytes; nothing was changed")

// Keep counts a value. It returns false if the total is too large.
func (v *View) Keep(bytes int) bool {
	v.Bytes += int64(bytes)
	total := v.Bytes
	if v.Kept != nil {
		total = v.Kept.Add(int64(bytes))
	}
	if total > v.MaxBytes {
		v.Err = ErrReadTooMuch
		return false
	}
	return true
}

// KeepEdits counts the values that commands have built in pairs: a short SETRANGE can make a large one. It returns
// false if the view has an error.
func (v *View) KeepEdits(pairs []*Pair) bool {
	for _, p := range pairs {
		if size := len(p.State.Value); p.owned && size > p.counted {
			v.Keep(size - p.counted)
			p.counted = size
		}
	}
	return v.Err == nil
}

// Restart forgets what commands have done, to run them again.
func (v *View) Restart() {
	if v.Kept != nil {
		v.Kept.Add(-v.Bytes)
	}
	v.Pairs = nil
	v.Reads = 0
	v.Bytes = 0
	v.Err = nil
}

// Load reads all pairs that were neither read nor written yet, and may be wanted, as of one moment.
func (v *View) Load() {
	if v.Err != nil {
		return
	}
	var unknown []*Pair
	var keys []string
	for _, p := range v.Pairs {
		if !p.Loaded && p.does == kv.ChangeNothing && (p.seen || !p.Unwanted) {
			unknown = append(unknown, p)
			keys = append(keys, p.Key)
		}
	}
	v.Reads++
	items, err := v.Read(keys)
	if err != nil {
		v.Err = err
		return
	}
	for _, item := range items {
		if item != nil && !v.Keep(len(item.Value)) {
			return
		}
	}
	for i, p := range unknown {
		var item kv.Item
		if items[i] != nil {
			item = *items[i]
		}
		p.Loaded = true
		p.State = item
		p.ReadVersion = item.Version
	}
}

// Add adds the pair of another key.
func (v *View) Add(key string) *Pair {
	p := &Pair{Key: key, View: v}
	v.Pairs = append(v.Pairs, p)
	return p
}

// At returns the pairs at the given indexes, which may repeat.
func (v *View) At(places []int) []*Pair {
	all := make([]*Pair, len(places))
	for i, place := range places {
		all[i] = v.Pairs[place]
	}
	return all
}
