package reload

import (
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"strings"

	"github.com/manykv/manykv/internal/cause"
	"github.com/manykv/manykv/kv"
)

var (
	// ErrTooFew means that the new contents have fewer pairs than the replacement requires.
	ErrTooFew = error(&cause.Class{Text: "the new contents have too few pairs", Within: kv.ErrInvalid})
	// ErrEmpty is ErrTooFew for contents without pairs, which kv.ReplaceOptions.AllowEmpty would allow.
	ErrEmpty error = &cause.Class{Text: "the new contents are empty", Within: ErrTooFew}
)

// TooFewError is ErrTooFew with the reasons.
type TooFewError struct {
	error
	Pairs, Want int64 // the new pairs, and their minimum
	Truncated   bool  // the bucket would shrink, and the source may have been cut short
}

// Unwrap returns the error itself.
func (e *TooFewError) Unwrap() error { return e.error }

// wholeShare is 100%, in hundredths of a percent.
const wholeShare = 100 * 100

var minPairsSyntax = regexp.MustCompile(`^(?:(\d{1,18})|(\d{1,3})(?:\.(\d{1,2}))?%)$`)

var (
	// usualMinimum applies if the user has chosen none. A well-formed file can still be cut short, or be the wrong one.
	usualMinimum = MinPairs{text: "90%", share: wholeShare * 9 / 10}
	// noShrinking applies to a source that may have been cut in its last pair.
	noShrinking = MinPairs{text: "100%", share: wholeShare}
)

// MinPairs is the smallest size that new contents may have. The zero value means that the user has chosen none.
type MinPairs struct {
	text  string
	pairs int64
	share int64 // the required share of the old pairs, in hundredths of a percent
}

// ParseMinPairs parses a number of pairs, or a percentage of the old pairs.
func ParseMinPairs(text string) (MinPairs, error) {
	match := minPairsSyntax.FindStringSubmatch(text)
	if match == nil {
		return MinPairs{}, errors.New("want a whole number of pairs, such as 5000, or a percentage of the old pairs, such as 90% or 99.95%")
	}
	m := MinPairs{text: text}
	// The syntax leaves nothing to fail.
	m.pairs, _ = strconv.ParseInt("0"+match[1], 10, 64)
	m.share, _ = strconv.ParseInt(match[2]+match[3]+strings.Repeat("0", 2-len(match[3])), 10, 64)
	if m.share > wholeShare {
		return MinPairs{}, errors.New("want a percentage from 0% to 100%")
	}
	return m, nil
}

// MinPairsOf returns the minimum in a replacement's options, or kv.ErrInvalid.
func MinPairsOf(o kv.ReplaceOptions) (MinPairs, error) {
	if o.MinPairs == "" {
		return MinPairs{}, nil
	}
	m, err := ParseMinPairs(o.MinPairs)
	if err != nil {
		return MinPairs{}, fmt.Errorf("%w minimum of pairs %.40q, %w", kv.ErrInvalid, o.MinPairs, err)
	}
	return m, nil
}

// IsSet reports whether the user has chosen a minimum, even one of 0.
func (m MinPairs) IsSet() bool { return m.text != "" }

// String returns the text that ParseMinPairs has parsed.
func (m MinPairs) String() string { return m.text }

// WithoutShrinking returns the minimum for a source that may have been cut short: all old pairs, unless m is a number.
func (m MinPairs) WithoutShrinking() MinPairs {
	if m.pairs > 0 {
		return m
	}
	return noShrinking
}

// required returns the minimum for a bucket that has old pairs.
func (m MinPairs) required(old int64) int64 {
	return max(m.pairs, (old*m.share+wholeShare-1)/wholeShare)
}

// checkSize returns ErrEmpty or a *TooFewError if the exact counts of a replacement are below a minimum. A
// share refers to at most maxBasis pairs.
func (o Options) checkSize(m MinPairs, counts Counts, maxBasis int64) error {
	before, after, basis := int64(0), counts.After.Pairs, ""
	if counts.Before != nil {
		before = counts.Before.Pairs
	}
	if after == 0 && before > 0 && o.MinPairs == "" {
		if o.AllowEmpty {
			return nil
		}
		return ErrEmpty
	}
	if m.share > 0 {
		basis = fmt.Sprintf(" (%s of %d)", m.text, min(before, maxBasis))
	}
	refusal := &TooFewError{Pairs: after, Want: m.required(min(before, maxBasis)), Truncated: o.Unterminated != "" && after < before}
	switch {
	case refusal.Truncated:
		refusal.error = fmt.Errorf("%w: %d instead of %d, and %s has no line break, so the source may have been cut short", ErrTooFew, after, before, o.Unterminated)
	case after < refusal.Want:
		refusal.error = fmt.Errorf("%w: %d, want at least %d%s", ErrTooFew, after, refusal.Want, basis)
	default:
		return nil
	}
	return refusal
}
