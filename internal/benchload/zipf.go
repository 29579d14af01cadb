package benchload

import (
	"math"
	"math/rand/v2"
)

// ZipfExponent is YCSB's default. rand.Zipf supports only exponents above 1.
const ZipfExponent = 0.99

// zipfHead is the number of ranks that have an exact weight. For the others, the area under the curve
// is within 0.1 % of it.
const zipfHead = 16

// Zipf draws the key of rank r in proportion to 1/r^ZipfExponent. The ranks are scattered over the key
// space, as in YCSB. One Zipf always has the same hot keys, so use it for the warm-up too.
type Zipf struct {
	ranks      order
	head       []float64 // cumulative weights of the first ranks
	total      float64   // weight of all ranks
	areaOffset float64   // zipfArea minus the cumulative weight, beyond the head
}

// NewZipf returns a distribution over a key space of at least one key.
func NewZipf(keys int) *Zipf {
	z := &Zipf{ranks: newOrder(keys, zipfStep)}
	sum := 0.0
	for i := range min(keys, zipfHead) {
		sum += math.Pow(float64(i+1), -ZipfExponent)
		z.head = append(z.head, sum)
	}
	z.areaOffset = zipfArea(len(z.head)) - sum
	z.total = zipfArea(keys) - z.areaOffset
	return z
}

// zipfArea is the integral of the weights up to halfway between a rank and the next.
func zipfArea(rank int) float64 {
	return math.Pow(float64(rank)+0.5, 1-ZipfExponent) / (1 - ZipfExponent)
}

// draw returns the position of a key in the key space, by inverting the cumulative weights.
func (z *Zipf) draw(random *rand.Rand) int {
	weight := random.Float64() * z.total
	for i, sum := range z.head {
		if weight < sum {
			return z.ranks.at(int64(i))
		}
	}
	rank := math.Round(math.Pow((weight+z.areaOffset)*(1-ZipfExponent), 1/(1-ZipfExponent)))
	return z.ranks.at(int64(rank) - 1)
}
