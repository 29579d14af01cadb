package transfer

import (
	"fmt"
	"strings"
)

// stretch is consecutive pairs of a file.
type stretch struct {
	pairs       int
	first, last int // lines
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
		fmt.Fprintf(&text, "%s on %s (%s), ", count(s.pairs, "pair", "pairs"), lineRange(s.first, s.last), outcome)
	}
	return fmt.Errorf("%w; already sent: %sand nothing after that", err, &text)
}

func lineRange(first, last int) string {
	if first == last {
		return fmt.Sprintf("line %d", first)
	}
	return fmt.Sprintf("lines %d to %d", first, last)
}
