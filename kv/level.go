package kv

import (
	"fmt"
	"math"
	"slices"
	"time"
)

// Level is the consistency level of a read. The zero value is Linearizable.
type Level uint8

// The levels. The numbers are part of the protocol.
const (
	// Linearizable reads see every write that was acknowledged before they began. The leader
	// confirms with a majority that it is still the leader. A follower that has caught up with it
	// may serve the keys.
	Linearizable Level = 0
	// Lease reads give the same guarantee, but the leader answers alone while it holds a lease: a
	// majority has promised not to elect another leader. This relies on the nodes' clocks: none may
	// run 10 % faster than another, and virtual machines must not be paused or live-migrated.
	Lease Level = 1
	// Stale reads are answered by any replica from its own data, even without a majority.
	// client.Bucket.GetManyAge returns the maximum age of a response. After a power cut, a replica may
	// lack what it applied in the last quarter of a second, until it reaches its leader.
	Stale Level = 2
	// Leader reads are linearizable, and every key is served by the leader of its shard, which
	// never relies on a lease. If a client sends them through a node of a version without this
	// level, they are served as Linearizable reads.
	Leader Level = 3
)

var levels = []string{Linearizable: "linearizable", Lease: "lease", Stale: "stale", Leader: "leader"}

// AgeUnknown is the age of a stale response from a node that has not reached a majority since it
// started.
const AgeUnknown = time.Duration(math.MaxInt64)

func (l Level) String() string { return nameOf(levels, uint8(l), "level") }

// nameOf returns the name of n or, if it has none, what and the number.
func nameOf(names []string, n uint8, what string) string {
	if int(n) < len(names) && names[n] != "" {
		return names[n]
	}
	return fmt.Sprintf("%s %d", what, n)
}

// ParseLevel returns the level with a name: "linearizable" (or ""), "leader", "lease" or "stale".
func ParseLevel(name string) (Level, error) {
	if i := slices.Index(levels, name); i >= 0 {
		return Level(i), nil
	}
	if name == "" {
		return Linearizable, nil
	}
	return 0, fmt.Errorf("%w level of reads %q, want linearizable, leader, lease or stale", ErrInvalid, name)
}

// MarshalText implements encoding.TextMarshaler, so that settings can contain a level.
func (l Level) MarshalText() ([]byte, error) { return []byte(l.String()), nil }

// UnmarshalText implements encoding.TextUnmarshaler; see ParseLevel.
func (l *Level) UnmarshalText(text []byte) (err error) {
	*l, err = ParseLevel(string(text))
	return err
}
