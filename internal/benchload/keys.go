package benchload

import (
	"encoding/binary"
	"math"
	"math/rand/v2"
	"strconv"

	"github.com/manykv/manykv/kv"
)

const keyPrefix = "bench/"

// Key returns the i-th key of a key space whose keys are not padded.
func Key(i int) string { return keyPrefix + strconv.Itoa(i) }

// keys returns n keys; number returns the position of each in the key space. The keys share one
// allocation, because the callers compete with the store for CPU time.
func (l *Load) keys(n int, number func(i int) int) []string {
	var digits [20]byte
	text, ends := make([]byte, 0, n*max(l.KeySize, len(Key(l.Keys)))), make([]int, n)
	for i := range ends {
		suffix := strconv.AppendInt(digits[:0], int64(number(i)), 10)
		text = append(text, keyPrefix...)
		for range l.KeySize - len(keyPrefix) - len(suffix) {
			text = append(text, '0')
		}
		text = append(text, suffix...)
		ends[i] = len(text)
	}
	all := string(text)
	keys := make([]string, n)
	begin := 0
	for i, end := range ends {
		keys[i], begin = all[begin:end], end
	}
	return keys
}

// pairs gives each key a new random value.
func (l *Load) pairs(keys []string) []kv.Pair {
	const word = 8
	source := rand.NewPCG(rand.Uint64(), rand.Uint64())
	values := make([]byte, len(keys)*l.ValueSize+word)
	for rest := values; len(rest) >= word; rest = rest[word:] {
		binary.LittleEndian.PutUint64(rest, source.Uint64())
	}
	pairs := make([]kv.Pair, len(keys))
	for i, key := range keys {
		pairs[i] = kv.Pair{Key: key, Value: values[:l.ValueSize:l.ValueSize]}
		values = values[l.ValueSize:]
	}
	return pairs
}

// Fractions of the key space between consecutive keys of an order. Irrational steps spread keys
// evenly. They differ so that keys are not deleted or ranked in the order in which they were written.
const (
	fillStep   = math.Phi - 1
	deleteStep = math.Sqrt2 - 1
	zipfStep   = math.E - 2
)

// order visits each of size numbers from first on once, scattered, and then repeats. It takes no memory for each key.
type order struct{ first, size, start, step int64 }

func newOrder(size int, fraction float64) order {
	o := order{size: int64(size), start: rand.Int64N(int64(size)), step: int64(fraction * float64(size))}
	for gcd(o.step, o.size) != 1 {
		o.step++
	}
	return o
}

// at returns the i-th number.
func (o order) at(i int64) int { return int(o.first + (o.start+i%o.size*o.step)%o.size) }

func gcd(a, b int64) int64 {
	for b != 0 {
		a, b = b, a%b
	}
	return a
}
