package kv

import (
	"cmp"
	"fmt"
	"unicode"
	"unicode/utf8"
)

const (
	// MaxCommandBytes is the maximum size of a log entry, whatever the configuration. It bounds
	// memory, because raft limits only the number of entries in a message. Larger values are sent
	// in pieces, and become visible as a whole when the last piece is applied.
	MaxCommandBytes = 256 << 10

	// MaxKeyBytes is the most that Limits.KeyBytes can allow.
	MaxKeyBytes = 64 << 10

	// MaxValueBytes is the maximum size of a value: the store writes each value as a whole.
	MaxValueBytes = 8 << 20

	// MaxTouchedBytes is the maximum total size of the stored values that an atomic change may check, delete, or
	// keep with a new TTL. A shard reads these values, and its other writes wait meanwhile. It is as much as a
	// Redis script may read.
	MaxTouchedBytes = 128 << 20

	// MaxChanges is the maximum number of changes in an atomic change, whatever Limits.BatchKeys is. A shard applies them
	// in one step, and its other writes wait meanwhile.
	MaxChanges = 250_000

	// CommandOverhead is an upper bound for what a command with one pair needs besides its key and
	// value: version, kind, origin, bucket, numbers and the two lengths.
	CommandOverhead = 96

	// MinPieceBytes is the minimum size of each piece of a large value but the last, even if
	// Limits.EntryBytes is smaller. It limits the rows that one entry joins.
	MinPieceBytes = 1 << 10
)

// Limits apply to each call. A field that is 0 has its default value. The client checks the limits
// before it sends anything, and the nodes check again.
type Limits struct {
	KeyBytes    int // maximum size of a key; default 4 KiB
	ValueBytes  int // maximum size of a value; default and maximum 8 MiB
	BatchKeys   int // maximum number of keys in a batch, except an atomic change; default 10,000
	BatchBytes  int // maximum total size of a batch's keys and values; default 32 MiB
	AnswerBytes int // maximum total size of the values that GetMany returns; default 64 MiB
	EntryBytes  int // larger writes and values are split into several log entries; default and maximum 256 KiB
}

// WithDefaults returns l with zero fields set to their defaults.
func (l Limits) WithDefaults() Limits {
	l.KeyBytes = cmp.Or(l.KeyBytes, 4<<10)
	l.ValueBytes = cmp.Or(l.ValueBytes, MaxValueBytes)
	l.BatchKeys = cmp.Or(l.BatchKeys, 10_000)
	l.BatchBytes = cmp.Or(l.BatchBytes, 32<<20)
	l.AnswerBytes = cmp.Or(l.AnswerBytes, 64<<20)
	l.EntryBytes = cmp.Or(l.EntryBytes, MaxCommandBytes)
	return l
}

// Validate returns an error if a limit is out of range. Call it after WithDefaults.
func (l Limits) Validate() error {
	for _, f := range []struct {
		name     string
		got, max int
	}{
		{"key bytes", l.KeyBytes, MaxKeyBytes},
		{"value bytes", l.ValueBytes, MaxValueBytes},
		{"batch keys", l.BatchKeys, 1 << 20},
		{"batch bytes", l.BatchBytes, 64 << 20},
		{"answer bytes", l.AnswerBytes, 64 << 20},
		{"entry bytes", l.EntryBytes, MaxCommandBytes},
	} {
		if f.got < 1 || f.got > f.max {
			return fmt.Errorf("%w: the limit of %s is %d, want 1 to %d", ErrInvalid, f.name, f.got, f.max)
		}
	}
	return nil
}

// PairFits reports whether a pair fits into one command. Otherwise its value is sent in pieces of
// PieceBytes.
func (l Limits) PairFits(p Pair) bool {
	return len(p.Key)+len(p.Value) <= l.EntryBytes-CommandOverhead || len(p.Value) <= MinPieceBytes
}

// PieceBytes returns how many bytes of a large value fit into one command, next to the key.
func (l Limits) PieceBytes(key string) int {
	return max(l.EntryBytes-CommandOverhead-len(key), MinPieceBytes)
}

// CheckKey returns an error if key is too long or not valid UTF-8.
func (l Limits) CheckKey(key string) error {
	if len(key) > l.KeyBytes {
		return fmt.Errorf("%w: a key of %d bytes, at most %d are allowed", ErrTooLarge, len(key), l.KeyBytes)
	}
	if !utf8.ValidString(key) {
		return fmt.Errorf("%w: key %q is not valid UTF-8", ErrInvalid, clip(key))
	}
	return nil
}

// CheckKeys checks a batch of keys: their number, each key, and their total size.
func (l Limits) CheckKeys(keys []string) error {
	if err := l.checkCount(len(keys)); err != nil {
		return err
	}
	total := 0
	for i, key := range keys {
		if len(key) > l.KeyBytes || !utf8.ValidString(key) { // saves a call and a copy of l for each key
			return withOrdinal(l.CheckKey(key), "key", i, len(keys))
		}
		total += len(key)
	}
	return l.checkBytes(total)
}

// CheckPairs checks a batch of pairs: their number, each key and value, and their total size.
func (l Limits) CheckPairs(pairs []Pair) error {
	if err := l.checkCount(len(pairs)); err != nil {
		return err
	}
	total := 0
	for i := range pairs {
		p := &pairs[i]
		if len(p.Key) > l.KeyBytes || !utf8.ValidString(p.Key) { // as in CheckKeys
			return withOrdinal(l.CheckKey(p.Key), "pair", i, len(pairs))
		}
		if len(p.Value) > l.ValueBytes {
			err := fmt.Errorf("%w: the value of key %q has %d bytes, at most %d are allowed", ErrTooLarge, clip(p.Key), len(p.Value), l.ValueBytes)
			return withOrdinal(err, "pair", i, len(pairs))
		}
		total += len(p.Key) + len(p.Value)
	}
	return l.checkBytes(total)
}

func (l Limits) checkCount(n int) error {
	if n > l.BatchKeys {
		return fmt.Errorf("%w: a batch of %d keys, at most %d are allowed", ErrTooLarge, n, l.BatchKeys)
	}
	return nil
}

func (l Limits) checkBytes(n int) error {
	if n > l.BatchBytes {
		return fmt.Errorf("%w: a batch of %d bytes, at most %d are allowed", ErrTooLarge, n, l.BatchBytes)
	}
	return nil
}

// maxName is the maximum size, in bytes, of the name of a bucket or user.
const maxName = 255

// CheckBucketName returns an error unless name is valid for a bucket: 1 to 255 bytes of UTF-8
// without control characters or colons. Gateways use the colon to separate bucket and key.
func CheckBucketName(name string) error { return checkName("bucket", name) }

func checkName(of, name string) error {
	switch {
	case name == "":
		return fmt.Errorf("%w: an empty %s name, 1 to %d bytes are allowed", ErrInvalid, of, maxName)
	case len(name) > maxName:
		return fmt.Errorf("%w: a %s name of %d bytes, 1 to %d are allowed", ErrInvalid, of, len(name), maxName)
	case !utf8.ValidString(name):
		return fmt.Errorf("%w: %s name %q is not valid UTF-8", ErrInvalid, of, name)
	}
	for _, r := range name {
		if r == ':' || unicode.IsControl(r) {
			return fmt.Errorf("%w: %s name %q contains %q; control characters and ':' are not allowed", ErrInvalid, of, name, r)
		}
	}
	return nil
}

// clip shortens a key for an error message without cutting a UTF-8 character.
func clip(key string) string {
	const maxBytes = 64
	if len(key) <= maxBytes {
		return key
	}
	end := maxBytes
	for end > maxBytes-utf8.UTFMax && !utf8.RuneStart(key[end]) {
		end--
	}
	return key[:end] + "…"
}

// BucketOptions are properties of a bucket.
type BucketOptions struct {
	// HashTags lets keys share a slot, so that they can be changed together: if a key contains text
	// in braces, as in "{user7}:name", only that text determines the slot.
	// It cannot change after the bucket's creation.
	HashTags bool
	// OneSlot puts all keys into one slot, so that any of them can be changed together. It implies HashTags.
	// The bucket must fit on one node. It cannot change after the bucket's creation.
	// It is the default for a bucket whose name the Redis port serves.
	OneSlot bool
	// Spread refuses that default: the keys are spread over all shards, as in any other bucket. It implies HashTags.
	// Copies, replacements and restores keep this choice. It cannot change after the bucket's creation.
	Spread bool
	// Ordered makes each replica keep an index of the keys in byte order. Listings by prefix then
	// examine only the matching keys, and ranges can be listed. Writing new keys costs more.
	Ordered bool
}

// MaxBuckets is the maximum number of buckets in a cluster. Listings and backups return all names at once.
const MaxBuckets = 250_000

// ReceiptsBucket is the id of the bucket in which nodes remember the idempotency keys of requests. It has no name, so
// no user can open it, and backups leave it out.
const ReceiptsBucket = 1 << 62

// withOrdinal adds the position of the element at an index to its error, as in "pair 2 of 3". A single element needs none.
func withOrdinal(err error, noun string, index, length int) error {
	if length == 1 {
		return err
	}
	return fmt.Errorf("%s %d of %d: %w", noun, index+1, length, err)
}
