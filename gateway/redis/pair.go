package redis

import (
	"time"

	"github.com/manykv/manykv/internal/resp"
	"github.com/manykv/manykv/internal/seededbug"
	"github.com/manykv/manykv/kv"
)

// pair is a key as a command sees it: the stored pair, with the changes of earlier commands in the transaction.
type pair struct {
	key string
	now kv.Item // Version 0: the key does not exist

	of      *view  // reads the pair on first use; nil if now is already complete
	looked  bool   // whether it has been read
	expects bool   // whether it is watched
	read    uint64 // the version that was read, or the one at WATCH
	does    kv.ChangeKind
	keeps   bool // for kv.ChangeSet: keep the expiry

	owned   bool    // nothing else refers to now.Value, so commands may change it in place
	counted int     // how many bytes of edited values a view has counted
	parsed  *fields // the fields of a hash that a command has used; now.Value is nil if they have changed

	// For pairs of a round:
	unread  error // why the key could not be read
	recent  bool  // it may have changed since the round began
	undated bool  // its node did not say when it changed
}

// written is the version of a pair that has been set in a transaction.
const written = 1

func (p *pair) load() {
	if p.of != nil && !p.looked && p.does == kv.ChangeNothing {
		p.of.load()
	}
}

func (p *pair) exists() bool {
	p.load()
	return p.now.Version != 0
}

// item returns the pair's state, which later commands don't change.
func (p *pair) item() kv.Item {
	if p.load(); p.parsed != nil && p.now.Value == nil {
		p.now.Value = p.parsed.encode()
	}
	p.owned = false
	return p.now
}

const errWrongType = resp.Error("WRONGTYPE Operation against a key holding the wrong kind of value")

// text returns the pair's string, or nil if the pair does not exist.
func (p *pair) text() ([]byte, error) {
	if p.load(); p.now.Type != kv.TypeString {
		return nil, errWrongType
	}
	return p.now.Value, nil
}

// edit returns the pair's string to be changed in place, padded with zeros to at least the given size. It copies the
// string only once, however many commands change it.
func (p *pair) edit(size int) []byte {
	value := p.now.Value
	if !p.owned {
		value = append(make([]byte, 0, max(size, len(value))), value...)
	}
	value = append(value, make([]byte, max(size-len(value), 0))...)
	p.replace(value)
	p.owned = true
	return value
}

// left returns the remaining TTL, or 0 if the pair does not expire.
func (p *pair) left() time.Duration {
	p.load()
	return p.now.TTL
}

// set sets the value and its TTL; 0: no expiry.
func (p *pair) set(value []byte, ttl time.Duration) {
	p.now = kv.Item{Value: value, Version: written, TTL: ttl}
	p.does, p.keeps, p.owned, p.parsed = kv.ChangeSet, false, false, nil
}

// assign gives the pair the value, type and TTL of another.
func (p *pair) assign(from *pair) {
	item := from.item()
	p.set(item.Value, item.TTL)
	p.now.Type = item.Type
}

// replace sets the value and keeps the expiry.
func (p *pair) replace(value []byte) {
	p.load()
	keeps := p.looked && p.read != 0 && (p.does == kv.ChangeNothing || p.does == kv.ChangeSet && p.keeps)
	p.set(value, p.now.TTL)
	p.keeps = keeps
}

// remove deletes the pair. It returns false if there is none.
func (p *pair) remove() bool {
	if !p.exists() {
		return false
	}
	p.erase()
	return true
}

// erase deletes the pair without reading it.
func (p *pair) erase() {
	p.now, p.does, p.keeps, p.owned, p.parsed = kv.Item{}, kv.ChangeDelete, false, false, nil
}

// end sets the TTL of an existing pair; 0: no expiry.
func (p *pair) end(ttl time.Duration) {
	p.now.TTL = ttl
	if p.does == kv.ChangeNothing {
		p.does = kv.ChangeTTL
	}
	p.keeps = false
}

// change returns the change to commit. It has a value only if the pair was written, so pairs that were only read do
// not count towards the size of a batch.
func (p *pair) change() kv.Change {
	c := kv.Change{Key: p.key, Check: p.looked || p.expects, Version: p.read}
	switch {
	case p.does == kv.ChangeDelete && p.looked && p.read == 0: // nothing to delete
	case p.does == kv.ChangeSet:
		item := p.item()
		c.Do, c.Value, c.TTL, c.Type = p.does, item.Value, item.TTL, item.Type
		if seededbug.On(seededbug.HashStoredAsString) {
			c.Type = kv.TypeString
		}
		if p.keeps {
			c.TTL = kv.KeepTTL
		}
	default:
		c.Do, c.TTL = p.does, p.now.TTL
	}
	return c
}
