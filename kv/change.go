package kv

import (
	"fmt"
	"time"
)

// Item is a pair with its version and remaining TTL, which a conditional change needs.
type Item struct {
	Value   []byte
	Version uint64        // identifies this value among those of the key; never 0
	TTL     time.Duration // remaining time to live; 0: the pair never expires
	Type    Type
	// Deadline is that of the Change that set the TTL, or 0. Only reads by a node's gateways return it.
	Deadline int64
}

// ChangeKind says what a Change does with its key.
type ChangeKind uint8

// The kinds of changes. The numbers are part of the format.
const (
	ChangeNothing ChangeKind = 0 // only checks the key
	ChangeSet     ChangeKind = 1 // sets the value and the TTL
	ChangeDelete  ChangeKind = 2 // deletes the pair if it exists
	ChangeTTL     ChangeKind = 3 // sets the TTL of a pair if it exists, and keeps its value
)

// Change is what an atomic write does with one key. The write is applied only if every checked key
// has the expected version.
type Change struct {
	Key     string
	Check   bool   // apply the write only if the key has this Version
	Version uint64 // 0: the key must not exist
	Do      ChangeKind
	Value   []byte // the value that ChangeSet writes
	// TTL is the time to live from now on, for ChangeSet and ChangeTTL; 0: the pair never expires.
	TTL  time.Duration
	Type Type // the type of Value
	// Deadline is the Unix time in ms from which a gateway has computed TTL, or 0. It does not affect the expiry.
	Deadline int64
	// Absence, with Check and Version 0, also requires that the key has not existed since the read that returned this
	// number. Only a node's gateways have such a read; other programs leave it 0.
	Absence uint64
}

const (
	// KeepTTL, as the TTL of a ChangeSet, keeps the pair's current expiry.
	KeepTTL time.Duration = -1
	// MaxTTL is the longest TTL: 100 years.
	MaxTTL = 100 * 365 * 24 * time.Hour
)

// CheckTTL returns an error unless ttl is 0, which means no expiry, or a valid time to live.
func CheckTTL(ttl time.Duration) error {
	if ttl < 0 || ttl > MaxTTL {
		return fmt.Errorf("%w: a TTL of %v, more than 0 and at most %v are allowed", ErrInvalid, ttl, MaxTTL)
	}
	return nil
}

// CheckChanges checks a write of several changes.
func (l Limits) CheckChanges(changes []Change) error {
	pairs := make([]Pair, len(changes))
	for i := range changes {
		c := &changes[i]
		if c.Do > ChangeTTL {
			return fmt.Errorf("%w: a change of kind %d, want %d to %d", ErrInvalid, c.Do, ChangeNothing, ChangeTTL)
		}
		if c.TTL != KeepTTL || c.Do != ChangeSet {
			if err := CheckTTL(c.TTL); err != nil {
				return err
			}
		}
		pairs[i] = Pair{Key: c.Key}
		if c.Do == ChangeSet {
			pairs[i].Value = c.Value
			if err := c.Type.check(c.Value); err != nil {
				return fmt.Errorf("key %q: %w", clip(c.Key), err)
			}
		}
	}
	return l.CheckPairs(pairs)
}
