package catalogue

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"maps"
	"slices"

	"github.com/cespare/xxhash/v2"
	"github.com/cockroachdb/pebble/v2"

	"github.com/manykv/manykv/fsm/internal/layout"
	"github.com/manykv/manykv/fsm/internal/logentry"
	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// One log entry adds all users of a backup. A table of thousands of users does not fit into an
// entry, so earlier entries store its first pieces, which have no effect by themselves. If a restore
// is interrupted, its pieces stay until the next one succeeds.

const (
	// usersPieceBytes is how much of a table fits into a command, next to the other fields.
	usersPieceBytes = kv.MaxCommandBytes - 32
	// maxUsersPieces is enough for the largest table, and bounds what an interrupted restore leaves.
	maxUsersPieces = maxUserBytes/usersPieceBytes + 1
)

// AddUsersCommands returns the commands that add users, by name; existing users stay unchanged.
// Propose them in order. The last one adds all users or none. It fails as AppendAddUser's does, and
// with kv.ErrBusy if its pieces are missing or another restore has replaced them.
//
//	users-piece  number u8 · bytes string
//	add-users    pieces u8 · xxhash64 of the table u64 · the rest of the table string
//
// The table is encoded by Users.Append, with version 0.
func AddUsersCommands(accounts map[string]*Account) (commands [][]byte, err error) {
	table := (&Users{byName: accounts}).Append(nil)
	pieces := slices.Collect(slices.Chunk(table, usersPieceBytes))
	last := len(pieces) - 1
	if last > maxUsersPieces {
		return nil, fmt.Errorf("%w: users with %d bytes of names and roles, at most %d are allowed", kv.ErrTooLarge, len(table), maxUserBytes)
	}
	for i, piece := range pieces[:last] {
		commands = append(commands, codec.AppendBytes(append(codec.AppendHeader(nil, codec.KindUsersPiece), byte(i)), piece))
	}
	add := binary.BigEndian.AppendUint64(append(codec.AppendHeader(nil, codec.KindAddUsers), byte(last)), xxhash.Sum64(table))
	return append(commands, codec.AppendBytes(add, pieces[last])), nil
}

func usersPieceKey(number uint8) []byte {
	return layout.NumberedKey(sharding.Meta, tagUsersPiece, uint64(number))
}

func storeUsersPiece(b *pebble.Batch, body *codec.Decoder) (Result, error) {
	number, piece := body.U8(), body.Bytes()
	if number >= maxUsersPieces {
		body.Fail("piece %d of a table of users, want less than %d", number, maxUsersPieces)
	}
	if err := body.Finish(); err != nil {
		return Result{Err: logentry.Invalid(err)}, nil
	}
	return Result{}, b.Set(usersPieceKey(number), piece, nil)
}

func (s *State) addUsers(b *pebble.Batch, body *codec.Decoder) (Result, error) {
	pieces := int(body.U8())
	sum := body.U64()
	rest := body.Bytes()
	if err := body.Finish(); err != nil {
		return Result{Err: logentry.Invalid(err)}, nil
	}
	var table []byte
	var stored [][]byte // keys of all pieces, including those of interrupted restores
	err := walkRows(b, tagUsersPiece, func(number string, piece []byte) error {
		if len(stored) < pieces {
			table = append(table, piece...)
		}
		stored = append(stored, metaKey(tagUsersPiece, number))
		return nil
	})
	if err != nil {
		return Result{}, err
	}
	table = append(table, rest...)
	if xxhash.Sum64(table) != sum {
		return Result{Err: fmt.Errorf("%w: another restore of users has interrupted this one", kv.ErrBusy)}, nil
	}
	given, err := DecodeUsers(table)
	if err != nil {
		return Result{Err: logentry.Invalid(err)}, nil
	}
	users, added, err := s.Users.withMissing(given)
	if err != nil {
		return Result{Err: err}, nil
	}
	for _, key := range stored {
		if err := b.Delete(key, nil); err != nil {
			return Result{}, err
		}
	}
	if len(added) == 0 {
		return Result{}, nil
	}
	return Result{}, s.setUsers(b, users, added...)
}

// withMissing returns the table with those of the given users that it lacks, and their names.
func (u *Users) withMissing(given *Users) (users *Users, added []string, err error) {
	users = &Users{byName: maps.Clone(u.byName), bytes: u.bytes}
	for _, name := range slices.Sorted(maps.Keys(given.byName)) {
		if u.byName[name] != nil {
			continue
		}
		a := given.byName[name]
		if err := cmp.Or(kv.CheckUserName(name), a.Grants.Check()); err != nil {
			return nil, nil, fmt.Errorf("user %q: %w", name, err)
		}
		users.byName[name] = a
		users.bytes += len(name) + len(a.append(nil))
		added = append(added, name)
	}
	return users, added, users.check()
}
