package keyfilter

import (
	"math/bits"
	"math/rand/v2"
	"slices"
)

// A Bloom filter cannot grow without its keys, and a chain of them costs a cache miss for each link. A table instead stores
// a prefix of each hash. The first bits choose a block, which holds up to 15 more. When the table doubles, each stored prefix
// gives up its first bit to choose between two blocks, while new keys get all 15 again. So each doubling adds only
// about 0.05 % of false positives (Dayan, Bercea, Reviriego and Pagh: InfiniFilter, 2023).
//
// A full block replaces its two closest prefixes with the part that they share. So adding never fails, and a table that
// has no memory to grow only becomes less exact.

const (
	blockBytes    = 64
	blockPrefixes = blockBytes / 2
	// fullKeys is the average number of keys in a block at which a table should double. Few blocks have overflowed by then.
	fullKeys = 22
	// uselessKeys is the average at which a table matches over a third of all hashes.
	uselessKeys = 64
)

// prefix has up to 15 bits of a hash, then a one, and then zeros. The zero value matches nothing.
type prefix uint16

const (
	firstBit prefix = 1 << 15
	// matchAll is the prefix without any bits.
	matchAll = firstBit
)

// matches reports whether p is a prefix of full, which has all 15 bits.
func (p prefix) matches(full prefix) bool { return uint32(p^full) < 2*uint32(p&-p) }

// block has prefixes in descending order, followed by zeros. None is a prefix of another.
type block [blockPrefixes]prefix

// find reports whether a prefix matches, and otherwise returns where full belongs in a block that has room.
func (b *block) find(full prefix) (at int, found bool) {
	for step := blockPrefixes / 2; step > 0; step /= 2 {
		greater := (int(full) - int(b[at+step-1])) >> 16 // all ones or zero; a branch would be mispredicted half of the time
		at += step & greater
	}
	return at, b[at].matches(full) || b[max(at-1, 0)].matches(full)
}

// add returns false if a prefix matched already.
func (b *block) add(full prefix) bool {
	at, found := b.find(full)
	switch {
	case found:
		return false
	case b[blockPrefixes-1] == 0:
		copy(b[at+1:], b[at:])
		b[at] = full
	default:
		b.addByMerging(full)
	}
	return true
}

func (b *block) addByMerging(full prefix) {
	var memory [blockPrefixes + 1]prefix
	all := append(append(memory[:0], b[:]...), full)
	for i := blockPrefixes; i > 0 && all[i] > all[i-1]; i-- {
		all[i], all[i-1] = all[i-1], all[i]
	}
	closest := 0
	for i := range blockPrefixes {
		if all[i]^all[i+1] < all[closest]^all[closest+1] {
			closest = i
		}
	}
	// The shared part cannot match a third prefix, which would be closer to one of the two.
	end := prefix(1) << (bits.Len16(uint16(all[closest]^all[closest+1])) - 1)
	all[closest] = all[closest]&^(end-1) | end
	copy(b[:], slices.Delete(all, closest+1, closest+2))
}

// splitInto distributes the prefixes over two empty blocks.
func (b *block) splitInto(halves []block) {
	if b[0] == matchAll {
		halves[0][0], halves[1][0] = matchAll, matchAll
		return
	}
	var counts [2]int
	for _, p := range b {
		half := p / firstBit
		halves[half][counts[half]] = p << 1
		counts[half]++
	}
}

// table is a set of hashes with false positives. The zero value has no memory, and must not be used.
type table struct {
	blocks []block
	seed   uint64 // gives each table other false positives
	keys   int64  // the hashes that did not match when they were added
}

func newTable(bytes int64) table {
	return table{blocks: make([]block, max(bytes/blockBytes, 1)), seed: rand.Uint64()}
}

func (t *table) bytes() int64 { return int64(len(t.blocks)) * blockBytes }

// holds reports whether the average block has at least so many keys.
func (t *table) holds(keysPerBlock int64) bool { return t.keys >= keysPerBlock*int64(len(t.blocks)) }

func (t *table) locate(hash uint64) (b *block, full prefix) {
	const goldenRatio = 0x9e3779b97f4a7c15 // mixes the lower bits into the top ones, which may be the same for all keys
	at, rest := bits.Mul64((hash^t.seed)*goldenRatio, uint64(len(t.blocks)))
	return &t.blocks[at], prefix(rest>>48) | 1
}

func (t *table) mayContain(hash uint64) bool {
	b, full := t.locate(hash)
	_, found := b.find(full)
	return found
}

// touch reads the blocks of some hashes, so that their cache misses overlap. The caller must keep the result.
func (t *table) touch(hashes []uint64) (sum prefix) {
	for _, hash := range hashes {
		b, _ := t.locate(hash)
		sum += b[0]
	}
	return sum
}

func (t *table) add(hash uint64) {
	if b, full := t.locate(hash); b.add(full) {
		t.keys++
	}
}

// doubled returns a copy with twice as many blocks.
func (t *table) doubled() table {
	larger := table{blocks: make([]block, 2*len(t.blocks)), seed: t.seed, keys: t.keys}
	for i := range t.blocks {
		t.blocks[i].splitInto(larger.blocks[2*i:])
	}
	return larger
}
