package logentry

import (
	"fmt"

	"github.com/manykv/manykv/kv"
)

// Result is the outcome of one entry.
type Result struct {
	// Err is nil if the entry was applied, now or before. fsm.Result lists the errors.
	Err error
	// Value is what the command returns: the new id of a create-bucket or new-client, the deleted
	// id of a delete-bucket, the sum of an increment (two's complement), the new version of a swap
	// or change or, with kv.ErrConflict, the key's current version. A last-for command that does not
	// swap returns its version only the first time, and 0 when it is repeated.
	Value uint64
	// KeyResults has the results of a swap-many or increment-many command (package keyresult). If the
	// command is repeated after a split, it may also have those of the other shard's keys.
	KeyResults []byte
	// Replayed means that the result is that of an earlier command with the same receipt, and nothing was applied.
	Replayed bool
	// Each has the results of a bundle's commands, in order. It is set only if the bundle was
	// applied this time and Err is nil.
	Each []Result
}

// Invalid wraps an error of the codec in the error that callers check for.
func Invalid(err error) error { return fmt.Errorf("%w: %w", kv.ErrInvalid, err) }
