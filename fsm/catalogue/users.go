package catalogue

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"maps"
	"slices"
	"sync"

	"github.com/cockroachdb/pebble/v2"

	"github.com/manykv/manykv/fsm/internal/logentry"
	"github.com/manykv/manykv/fsm/internal/pebblerow"
	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/kv"
)

// Users is the table of the cluster's users. It is immutable: a change of a user replaces it.
type Users struct {
	Version uint64 // index of the entry that made the table; 0 means that there has never been a user
	byName  map[string]*Account
	bytes   int // total size of the users' rows

	index    sync.Once // builds the fields below
	byDigest map[[digestBytes]byte]string
}

// Account is the table's entry for a user.
type Account struct {
	Digest []byte // SHA-256 of the user's secret; empty if there is no secret
	Grants kv.Grants
	// Removed is the Unix time, in ns, at which a user of this name was last removed, or 0. Earlier certificates are invalid.
	// It has a row of its own (tagRemoved), which outlasts the user.
	Removed int64
}

const (
	// digestBytes is the size of a SHA-256.
	digestBytes = 32
	// maxUsers and maxUserBytes bound the table, which every node keeps in memory and receives as a
	// whole.
	maxUsers     = 10_000
	maxUserBytes = 16 << 20
)

// Len returns the number of users. It never returns to 0.
func (u *Users) Len() int { return len(u.byName) }

// Account returns a user's account, or nil if the user does not exist. Do not modify it.
func (u *Users) Account(name string) *Account { return u.byName[name] }

// Holder returns the name of the user whose secret has the given digest, or "".
func (u *Users) Holder(digest [digestBytes]byte) string {
	u.index.Do(func() {
		u.byDigest = make(map[[digestBytes]byte]string)
		for name, a := range u.byName {
			if len(a.Digest) == digestBytes {
				u.byDigest[[digestBytes]byte(a.Digest)] = name
			}
		}
	})
	return u.byDigest[digest]
}

// List returns all users, sorted by name. Of their secrets, it only tells whether they exist.
func (u *Users) List() []kv.User {
	all := make([]kv.User, 0, len(u.byName))
	for _, name := range slices.Sorted(maps.Keys(u.byName)) {
		a := u.byName[name]
		all = append(all, kv.User{Name: name, Secret: len(a.Digest) > 0, Grants: a.Grants})
	}
	return all
}

// Append appends the table for another node:
//
//	version u64 · count varint · count × (name string · account) ·
//	for each account that has it: name string · removed u64
func (u *Users) Append(dst []byte) []byte {
	dst = binary.BigEndian.AppendUint64(dst, u.Version)
	dst = binary.AppendUvarint(dst, uint64(len(u.byName)))
	names := slices.Sorted(maps.Keys(u.byName))
	for _, name := range names {
		dst = u.byName[name].append(codec.AppendString(dst, name))
	}
	for _, name := range names {
		if removed := u.byName[name].Removed; removed != 0 {
			dst = binary.BigEndian.AppendUint64(codec.AppendString(dst, name), uint64(removed))
		}
	}
	return dst
}

// DecodeUsers reads what Append wrote.
func DecodeUsers(b []byte) (*Users, error) {
	d := codec.NewDecoder(b)
	u := &Users{Version: d.U64()}
	n := d.Count(3)
	u.byName = make(map[string]*Account, n)
	for range n {
		name := d.String()
		u.byName[name] = decodeAccount(d)
	}

	for d.Err() == nil && d.Left() > 0 {
		name, removed := d.String(), int64(d.U64())
		if a := u.byName[name]; a != nil {
			a.Removed = removed
		} else {
			d.Fail("the removal of %.64q, who is not in the table", name)
		}
	}
	return u, d.Finish()
}

// append appends a user's row:
//
//	digest string · grants
func (a *Account) append(dst []byte) []byte {
	return codec.AppendGrants(codec.AppendBytes(dst, a.Digest), a.Grants)
}

func decodeAccount(d *codec.Decoder) *Account {
	digest := slices.Clone(d.Bytes())
	if n := len(digest); n != 0 && n != digestBytes {
		d.Fail("the digest of a secret has %d bytes, want %d", n, digestBytes)
	}
	return &Account{Digest: digest, Grants: d.Grants()}
}

// readUsers reads the table of users.
func readUsers(from pebble.Reader) (*Users, error) {
	u := &Users{byName: make(map[string]*Account)}
	version, err := pebblerow.Get(from, metaKey(tagUsers, ""))
	switch {
	case err != nil || version == nil:
		return u, err
	case len(version) != 8:
		return nil, fmt.Errorf("fsm: the version of the users has %d bytes, want 8", len(version))
	}
	u.Version = binary.BigEndian.Uint64(version)
	err = walkRows(from, tagUser, func(name string, value []byte) error {
		d := codec.NewDecoder(value)
		u.byName[name] = decodeAccount(d)
		u.bytes += len(name) + len(value)
		return cmp.Or(d.Finish(), u.byName[name].readRemoved(from, name))
	})
	return u, err
}

// readRemoved sets Removed in an account that is not published yet.
func (a *Account) readRemoved(from pebble.Reader, name string) error {
	removed, err := readNumber(from, metaKey(tagRemoved, name))
	a.Removed = int64(removed)
	return err
}

// LoseByRename reports whether a user has a role for one name of a bucket, but not for the next.
func (u *Users) LoseByRename(from, to string) bool {
	for _, a := range u.byName {
		for _, g := range a.Grants {
			if g.Covers(from) && !a.Grants.Allow(g.Role, to) {
				return true
			}
		}
	}
	return false
}

// AppendAddUser appends the command that adds a user. digest is the SHA-256 of the user's secret,
// or nil if there is none. The command fails with kv.ErrExists if the name is taken, with
// kv.ErrInvalid if the first user is not an admin of all buckets, and with kv.ErrTooLarge if there
// are too many users.
//
//	add-user  name string · digest string · grants
func AppendAddUser(dst []byte, name string, digest []byte, grants kv.Grants) []byte {
	a := Account{Digest: digest, Grants: grants}
	return a.append(codec.AppendString(codec.AppendHeader(dst, codec.KindAddUser), name))
}

// UserParts tells which parts of a user a command replaces.
type UserParts uint8

// The parts of a user. The numbers are part of the format.
const (
	UserSecret UserParts = 1
	UserGrants UserParts = 2
)

// AppendSetUser appends the command that replaces some parts of a user; the other parts are not
// sent. It fails with kv.ErrInvalid if the user does not exist or if no admin of all buckets would
// be left.
//
//	set-user  name string · parts u8 · digest string · grants
func AppendSetUser(dst []byte, name string, parts UserParts, digest []byte, grants kv.Grants) []byte {
	a := Account{Digest: digest, Grants: grants}
	dst = codec.AppendString(codec.AppendHeader(dst, codec.KindSetUser), name)
	return a.append(append(dst, byte(parts)))
}

// AppendRemoveUser appends the command that removes a user. It fails with kv.ErrInvalid as for
// AppendSetUser. now becomes Account.Removed, and must be 0 before codec.RemovalsVersion.
//
//	remove-user  name string · now u64, unless it is 0
func AppendRemoveUser(dst []byte, name string, now int64) []byte {
	dst = codec.AppendString(codec.AppendHeader(dst, codec.KindRemoveUser), name)
	if now == 0 {
		return dst
	}
	return binary.BigEndian.AppendUint64(dst, uint64(now))
}

// changeUser applies the three commands for users.
func (s *State) changeUser(b *pebble.Batch, kind codec.Kind, body *codec.Decoder) (Result, error) {
	name := body.String()
	known := s.Users.byName[name]
	var next *Account // nil removes the user
	var removed uint64
	switch kind {
	case codec.KindRemoveUser:
		if body.Left() > 0 && s.Version >= codec.RemovalsVersion {
			removed = body.U64()
		}
	case codec.KindAddUser:
		next = decodeAccount(body)
	case codec.KindSetUser:
		next = decodeChange(body, known)
	}
	if err := body.Finish(); err != nil {
		return Result{Err: logentry.Invalid(err)}, nil
	}
	err := kv.CheckUserName(name)
	if next != nil {
		err = cmp.Or(err, next.Grants.Check())
	}
	switch {
	case err != nil:
	case kind == codec.KindAddUser && known != nil:
		err = fmt.Errorf("%w: user %q", kv.ErrExists, name)
	case kind != codec.KindAddUser && known == nil:
		err = fmt.Errorf("%w: there is no user %q", kv.ErrInvalid, name)
	}
	if err != nil {
		return Result{Err: err}, nil
	}
	users := s.Users.with(name, next)
	if err := users.check(); err != nil {
		return Result{Err: err}, nil
	}
	if removed != 0 {
		err = b.Set(metaKey(tagRemoved, name), binary.BigEndian.AppendUint64(nil, removed), nil)
	}
	return Result{}, cmp.Or(err, s.setUsers(b, users, name))
}

// decodeChange reads the parts that a set-user command replaces, and returns the account with these
// parts.
func decodeChange(d *codec.Decoder, known *Account) *Account {
	parts := UserParts(d.U8())
	next := decodeAccount(d)
	if parts == 0 || parts > UserSecret|UserGrants {
		d.Fail("parts %d of a user", parts)
	}
	if known != nil && parts&UserSecret == 0 {
		next.Digest = known.Digest
	}
	if known != nil && parts&UserGrants == 0 {
		next.Grants = known.Grants
	}
	return next
}

// with returns the table with a user's account replaced by next, or without the user if next is
// nil.
func (u *Users) with(name string, next *Account) *Users {
	users := &Users{byName: maps.Clone(u.byName), bytes: u.bytes}
	if known := u.byName[name]; known != nil {
		users.bytes -= len(name) + len(known.append(nil))
		delete(users.byName, name)
	}
	if next != nil {
		users.bytes += len(name) + len(next.append(nil))
		users.byName[name] = next
	}
	return users
}

// check returns an error if the table is too large or if nobody could change it.
func (u *Users) check() error {
	if len(u.byName) > maxUsers || u.bytes > maxUserBytes {
		return fmt.Errorf("%w: %d users with %d bytes of names and roles, at most %d with %d are allowed", kv.ErrTooLarge, len(u.byName), u.bytes, maxUsers, maxUserBytes)
	}
	for _, a := range u.byName {
		if a.Grants.Allow(kv.RoleAdmin, kv.AllBuckets) {
			return nil
		}
	}
	return fmt.Errorf("%w: there must be a user with role admin for all buckets (%q), who can change users", kv.ErrInvalid, kv.AllBuckets)
}

// setUsers completes and stores the accounts that have changed in the given table, and the table's version.
func (s *State) setUsers(b *pebble.Batch, users *Users, changed ...string) error {
	for _, name := range changed {
		s.noteUser(name)
	}
	users.Version = s.index
	s.Users = users
	version := binary.BigEndian.AppendUint64(nil, users.Version)
	for _, name := range changed {
		var err error
		if a := users.byName[name]; a != nil {
			err = cmp.Or(a.readRemoved(b, name), b.Set(metaKey(tagUser, name), a.append(nil), nil))
		} else {
			err = b.Delete(metaKey(tagUser, name), nil)
		}
		if err != nil {
			return err
		}
	}
	return b.Set(metaKey(tagUsers, ""), version, nil)
}
