package apply

import (
	"errors"
	"fmt"

	"github.com/manykv/manykv/fsm/internal/layout"
	"github.com/manykv/manykv/fsm/internal/logentry"
	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

var (
	// ErrNotOwner means that the shard does not own the slot of one of the keys. Nothing of a
	// command was applied, and the client's session has no record of it.
	ErrNotOwner = errors.New("the shard does not own the slot")
	// ErrForgotten means that the client has already acknowledged the entry's call. Nothing was
	// applied this time; whether it was applied before is no longer known, so the outcome is
	// unknown.
	ErrForgotten = errors.New("the call was acknowledged and is forgotten")
	// ErrOutOfOrder means that an earlier entry of the same call has not been applied yet. Nothing
	// was applied or recorded: send the call's entries again, starting with the first one of
	// unknown outcome.
	ErrOutOfOrder = errors.New("an earlier entry of the call is missing")
)

// Entry is one committed log entry. An entry without a Command, such as a configuration change,
// only advances the position.
type Entry struct {
	Index, Term uint64
	// Time is the leader's shard time, in ms, when it proposed the entry; 0 if the leader set none.
	// A shard's time is the latest one in its entries, so it never goes back and does not depend on
	// wall clocks.
	Time uint64
	// AfterGap means that the time since the previous entry may include an outage or a sleep. It then counts for TTLs,
	// but not for sessions and receipts (layout.Record.RunningTime).
	AfterGap bool
	Command  []byte
	// Childless means that a split must not create the child's state in this store, for example because the
	// child already has, or had, a replica here.
	Childless bool
}

// Result is the outcome of one entry.
type Result = logentry.Result

// body returns what follows the header of a command whose kind codec.KindOf has recognized.
func (e *Entry) body() *codec.Decoder {
	_, body, _ := codec.Header(e.Command) // KindOf has checked the header
	return body
}

// NotOwned returns the error for a key in a slot that the shard does not own.
func NotOwned(a *layout.Area, shard sharding.Shard, slot uint16) error {
	return fmt.Errorf("%w: shard %d owns %d to %d, a key is in %d", ErrNotOwner, shard, a.Owned.First, a.Owned.Last, slot)
}

// NoBucket returns the error for a bucket that a shard has dropped.
func NoBucket(shard sharding.Shard, bucket uint64) error {
	return fmt.Errorf("%w: bucket %d of shard %d", kv.ErrNoSuchStore, bucket, shard)
}
