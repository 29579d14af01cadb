package values

import (
	"bytes"
	"math"
	"math/big"
	"strconv"
	"strings"

	"github.com/manykv/manykv/internal/resp"
)

// The directions in which a command changes a number.
const (
	upwards   = false
	downwards = true
)

// Increment implements INCR and INCRBY.
func Increment(p []*Pair, args [][]byte) (int64, error) { return add(p, args, upwards) }

// Decrement implements DECR and DECRBY.
func Decrement(p []*Pair, args [][]byte) (int64, error) { return add(p, args, downwards) }

// IncrementBlindly returns the blind write of Increment.
func IncrementBlindly(args [][]byte) BlindWrite { return addBlindly(args, upwards) }

// DecrementBlindly returns the blind write of Decrement.
func DecrementBlindly(args [][]byte) BlindWrite { return addBlindly(args, downwards) }

// delta returns the number that a command adds.
func delta(args [][]byte, down bool) (int64, error) {
	n := int64(1)
	if len(args) > 2 {
		var ok bool
		n, ok = resp.ParseInteger(args[2])
		if !ok {
			return 0, ErrNotInteger
		}
	}
	switch {
	case !down:
		return n, nil
	case n == math.MinInt64:
		return 0, resp.Error("ERR decrement would overflow")
	}
	return -n, nil
}

func addBlindly(args [][]byte, down bool) BlindWrite {
	n, err := delta(args, down)
	if err != nil {
		return BlindWrite{}
	}
	return BlindWrite{Kind: AddsNumber, Delta: n}
}

// ErrOverflow refuses a sum that needs more than 64 bits.
const ErrOverflow = resp.Error("ERR increment or decrement would overflow")

func add(p []*Pair, args [][]byte, down bool) (int64, error) {
	n, err := delta(args, down)
	if err != nil {
		return 0, err
	}
	value, err := p[0].text()
	if err != nil {
		return 0, err
	}
	sum, err := addInteger(value, p[0].exists(), n, ErrNotInteger)
	if err == nil {
		p[0].Replace(strconv.AppendInt(nil, sum, 10))
	}
	return sum, err
}

// addInteger adds n to the number in a value, or to 0 if there is none. It returns invalid if the value is not a number.
func addInteger(value []byte, exists bool, n int64, invalid error) (int64, error) {
	sum, ok := resp.ParseInteger(value)
	switch {
	case exists && !ok:
		return 0, invalid
	case n < 0 && sum < math.MinInt64-n, n > 0 && sum > math.MaxInt64-n:
		return 0, ErrOverflow
	}
	return sum + n, nil
}

// On most machines, Redis computes with x87's extended precision. Its range also bounds the time to add and format
// numbers, which grows with their exponents.
const (
	floatBits                = 64
	minExponent, maxExponent = -16444, 16384 // as returned by big.Float.MantExp
	maxFloatBytes            = 5<<10 - 1     // enough for the digits of the largest number
)

const errNotFloat = resp.Error("ERR value is not a valid float")

// IncrementFloat implements INCRBYFLOAT.
func IncrementFloat(p []*Pair, args [][]byte, out *resp.Writer) error {
	value, err := p[0].text()
	if err != nil {
		return err
	}
	n, ok := parseFloat(args[2])
	if !ok {
		return errNotFloat
	}
	sum, err := addFloat(value, p[0].exists(), n, errNotFloat)
	if err == nil {
		p[0].Replace(sum)
		out.Bulk(sum)
	}
	return err
}

// addFloat is addInteger for floating-point numbers.
func addFloat(value []byte, exists bool, n *big.Float, invalid error) ([]byte, error) {
	sum, ok := new(big.Float).SetPrec(floatBits), true
	if exists {
		sum, ok = parseFloat(value)
	}
	switch {
	case !ok:
		return nil, invalid
	case sum.IsInf() || n.IsInf() || sum.Add(sum, n).MantExp(nil) > maxExponent:
		return nil, resp.Error("ERR increment would produce NaN or Infinity")
	}
	return []byte(formatFloat(sum)), nil
}

func parseFloat(b []byte) (*big.Float, bool) {
	if len(b) == 0 || len(b) > maxFloatBytes || bytes.ContainsAny(b, "_pP") {
		return nil, false
	}
	n, _, err := big.ParseFloat(string(b), 10, floatBits, big.ToNearestEven)
	return n, err == nil && minExponent <= n.MantExp(nil) && n.MantExp(nil) <= maxExponent
}

// formatFloat formats a number with up to 17 decimals, and never with an exponent.
func formatFloat(n *big.Float) string {
	text := n.Text('f', 17)
	text = strings.TrimRight(strings.TrimRight(text, "0"), ".")
	if text == "-0" {
		return "0"
	}
	return text
}
