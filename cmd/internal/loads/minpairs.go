package loads

import (
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"strings"

	"github.com/manykv/manykv/internal/exitcode"
)

// ErrTooFew means that the new contents have fewer pairs than MinPairs allows.
var ErrTooFew = errors.New("the new contents have too few pairs")

// wholeShare is 100%, in hundredths of a percent.
const wholeShare = 100 * 100

var minPairsSyntax = regexp.MustCompile(`^(?:(\d{1,18})|(\d{1,3})(?:\.(\d{1,2}))?%)$`)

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

// IsSet reports whether the user has chosen a minimum, even one of 0.
func (m MinPairs) IsSet() bool { return m.text != "" }

// required returns the minimum for a bucket that has old pairs.
func (m MinPairs) required(old int64) int64 {
	return max(m.pairs, (old*m.share+wholeShare-1)/wholeShare)
}

// check returns ErrTooFew if a replacement is below the minimum.
func (m MinPairs) check(sum *Summary) error {
	old, basis := int64(0), ""
	if sum.Before != nil && m.share > 0 {
		old, basis = sum.Before.Pairs, fmt.Sprintf(" (%s of %d)", m.text, sum.Before.Pairs)
	}
	if want := m.required(old); sum.After.Pairs < want {
		err := fmt.Errorf("%w: %d, want at least %d%s", ErrTooFew, sum.After.Pairs, want, basis)
		return exitcode.Hint(err, "check the source; if it is complete, lower --min-pairs")
	}
	return nil
}
