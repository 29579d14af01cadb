package values

import (
	"time"

	"github.com/manykv/manykv/internal/resp"
	"github.com/manykv/manykv/kv"
)

// Pair is a key as a command sees it: the stored pair, with the changes of earlier commands in the transaction.
type Pair struct {
	Key   string
	State kv.Item // Version 0: the key does not exist

	View        *View  // reads the pair on first use; nil if State is already complete
	Unwanted    bool   // commands will probably set it without looking, so it is not read with other pairs
	Loaded      bool   // whether it has been read
	ReadVersion uint64 // the version that was read
	does        kv.ChangeKind
	keeps       bool // for kv.ChangeSet: keep the expiry
	seen        bool // a command has looked at the stored pair, so the commit depends on it
	wasSet      bool // a command has set it, even if a later one has deleted it

	owned   bool  // nothing else refers to State.Value, so commands may change it in place
	counted int   // how many bytes of edited values a view has counted
	parsed  *Hash // the fields of a hash that a command has used; State.Value is nil if they have changed

	// For pairs that were read together with those of other commands, in a round:
	ReadErr error // why the key could not be read
	Recent  bool  // it may have changed since the round began
	Undated bool  // its node did not say when it changed
}

// written is the version of a pair that has been set in a transaction.
const written = 1

func (p *Pair) load() {
	if p.does != kv.ChangeNothing {
		return
	}
	p.seen = true
	if p.View != nil && !p.Loaded {
		p.View.Load()
	}
}

func (p *Pair) exists() bool {
	p.load()
	return p.State.Version != 0
}

// Item returns the pair's state, which later commands don't change.
func (p *Pair) Item() kv.Item {
	p.load()
	if p.parsed != nil && p.State.Value == nil {
		p.State.Value = p.parsed.encode()
	}
	p.owned = false
	return p.State
}

// ErrWrongType refuses a command for strings on a hash, or the reverse.
const ErrWrongType = resp.Error("WRONGTYPE Operation against a key holding the wrong kind of value")

// text returns the pair's string, or nil if the pair does not exist.
func (p *Pair) text() ([]byte, error) {
	p.load()
	if p.State.Type != kv.TypeString {
		return nil, ErrWrongType
	}
	return p.State.Value, nil
}

// edit returns the pair's string to be changed in place, padded with zeros to at least the given size. It copies the
// string only once, however many commands change it.
func (p *Pair) edit(size int) []byte {
	value := p.State.Value
	if !p.owned {
		value = append(make([]byte, 0, max(size, len(value))), value...)
	}
	value = append(value, make([]byte, max(size-len(value), 0))...)
	p.Replace(value)
	p.owned = true
	return value
}

// ttl returns the remaining TTL, or 0 if the pair does not expire.
func (p *Pair) ttl() time.Duration {
	p.load()
	return p.State.TTL
}

// Set sets the value and its TTL; 0: no expiry.
func (p *Pair) Set(value []byte, ttl time.Duration) {
	p.State = kv.Item{Value: value, Version: written, TTL: ttl}
	p.does = kv.ChangeSet
	p.wasSet = true
	p.keeps = false
	p.owned = false
	p.parsed = nil
}

// assign gives the pair the value, type and TTL of another.
func (p *Pair) assign(from *Pair) {
	item := from.Item()
	p.Set(item.Value, item.TTL)
	p.State.Type, p.State.Deadline = item.Type, item.Deadline
}

// Replace sets the value and keeps the expiry.
func (p *Pair) Replace(value []byte) {
	p.load()
	keeps := p.Loaded && p.ReadVersion != 0 && (p.does == kv.ChangeNothing || p.does == kv.ChangeSet && p.keeps)
	deadline := p.State.Deadline
	p.Set(value, p.State.TTL)
	p.State.Deadline = deadline
	p.keeps = keeps
}

// Remove deletes the pair. It returns false if there is none.
func (p *Pair) Remove() bool {
	if !p.exists() {
		return false
	}
	p.erase()
	return true
}

// erase deletes the pair without reading it.
func (p *Pair) erase() {
	p.State = kv.Item{}
	p.does = kv.ChangeDelete
	p.keeps = false
	p.owned = false
	p.parsed = nil
}

// setTTL sets the TTL of an existing pair; 0: no expiry.
func (p *Pair) setTTL(ttl time.Duration, deadline int64) {
	p.State.TTL, p.State.Deadline = ttl, deadline
	if p.does == kv.ChangeNothing {
		p.does = kv.ChangeTTL
	}
	p.keeps = false
}

// Changed reports whether commands have written the pair.
func (p *Pair) Changed() bool { return p.does != kv.ChangeNothing }

// Adopt repeats what commands have done to a copy of the pair.
func (p *Pair) Adopt(other *Pair) {
	switch other.does {
	case kv.ChangeSet:
		keeps := other.keeps && (p.does == kv.ChangeNothing || p.keeps)
		p.assign(other)
		p.keeps = keeps
	case kv.ChangeDelete:
		p.wasSet = p.wasSet || other.wasSet
		p.erase()
	case kv.ChangeTTL:
		p.setTTL(other.State.TTL, other.State.Deadline)
	}
}

// AppendChanges appends what to commit for the pair, if anything. There is a value only if the pair was written, so pairs
// that were only read do not count towards the size of a change.
func (p *Pair) AppendChanges(dst []kv.Change) []kv.Change {
	c := kv.Change{Key: p.Key, Do: p.does}
	if p.Loaded && p.seen {
		c.Check, c.Version = true, p.ReadVersion
	}
	switch existed := c.Version != 0; {
	case p.does == kv.ChangeDelete && p.wasSet && !existed: // a client that watches the missing key must notice
		c.Do = kv.ChangeSet
		return append(dst, c, kv.Change{Key: p.Key, Do: kv.ChangeDelete})
	case p.does == kv.ChangeDelete && c.Check && !existed:
		c.Do = kv.ChangeNothing
	case p.does == kv.ChangeSet:
		item := p.Item()
		c.Value = item.Value
		c.TTL, c.Deadline = item.TTL, item.Deadline
		c.Type = item.Type
		if p.keeps {
			c.TTL = kv.KeepTTL
		}
	case p.does == kv.ChangeTTL:
		c.TTL, c.Deadline = p.State.TTL, p.State.Deadline
	}
	if c.TTL <= 0 {
		c.Deadline = 0 // the coordinator refuses fields that have no effect
	}
	if !c.Check && c.Do == kv.ChangeNothing {
		return dst
	}
	return append(dst, c)
}
