package transfer

import (
	"fmt"
	"strings"

	"github.com/manykv/manykv/internal/records"
)

// stretch is consecutive pairs of a file.
type stretch struct {
	pairs       int
	unit        string // what first and last count: line or row
	first, last int
	written     bool
}

// stretches is what an import had sent, in order, from the first batch that failed on.
type stretches []stretch

// explain adds to the error of an import what became of the batches that it does not name.
// named is how many it does.
func (u stretches) explain(err error, named int) error {
	if len(u) <= named {
		return err
	}
	var merged []stretch
	for _, s := range u[named:] {
		if last := len(merged) - 1; last >= 0 && merged[last].written == s.written {
			merged[last].pairs += s.pairs
			merged[last].last = s.last
		} else {
			merged = append(merged, s)
		}
	}
	var text strings.Builder
	for _, s := range merged {
		outcome := "possibly imported"
		if s.written {
			outcome = "imported"
		}
		fmt.Fprintf(&text, "%s on %s (%s), ", count(s.pairs, "pair", "pairs"), span(s.unit, s.first, s.last), outcome)
	}
	return fmt.Errorf("%w; already sent: %sand nothing after that", err, &text)
}

func span(unit string, first, last int) string {
	if first == last {
		return fmt.Sprintf("%s %d", unit, first)
	}
	return fmt.Sprintf("%ss %d to %d", unit, first, last)
}

// spanOf says where a batch is in its file.
func spanOf(batch []records.Record) string {
	return span(batch[0].Format.Unit(), batch[0].Line, batch[len(batch)-1].Line)
}
