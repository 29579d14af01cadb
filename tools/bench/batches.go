package main

import (
	"context"
	"fmt"
	"slices"
	"strings"
)

// The rows and columns of the table of batch sizes.
var batchSizes, batchCallers = []int{1, 10, 100, 1000}, []int{1, 16, 64}

// The cell to which the table relates all others.
const baseBatch, baseCallers = 100, 16

// measureBatches measures an operation briefly with each batch size and number of callers.
func (s *subject) measureBatches(ctx context.Context, r *report, op string) error {
	for _, batch := range batchSizes {
		for _, callers := range batchCallers {
			l := s.o.load(s.store, callers)
			l.KeySize, l.Batch = keySize, batch
			got, err := measureOp(ctx, l, op)
			if err != nil {
				return s.failed(fmt.Sprintf("%s of %d keys", op, batch), err)
			}
			progress("%-7s   %s of %d keys, %d callers: %s", s.name, op, batch, callers, summary(got))
			r.Batches = append(r.Batches, measurement{Store: s.name, Callers: callers, Batch: batch, Result: got})
		}
	}
	return s.awaitIdle(ctx)
}

// batchCell returns a result of measureBatches; the zero value if there is none.
func (r *report) batchCell(op string, batch, callers int) measurement {
	at := slices.IndexFunc(r.Batches, func(c measurement) bool { return c.Op == op && c.Batch == batch && c.Callers == callers })
	if at < 0 {
		return measurement{}
	}
	return r.Batches[at]
}

// batchesTable returns the results by batch size as Markdown. Its rates are relative, because writes this short
// are faster than sustained ones.
func batchesTable(r *report) string {
	var b strings.Builder
	fmt.Fprintf(&b, "Keys per second relative to batches of %d with %d callers, and the median time of a call. Each cell is measured once for %g s.\n\n| | keys per batch |",
		baseBatch, baseCallers, r.Seconds)
	for _, callers := range batchCallers {
		fmt.Fprintf(&b, " %d at once |", callers)
	}
	fmt.Fprintf(&b, "\n|---|--:|%s\n", strings.Repeat("--:|", len(batchCallers)))
	for _, op := range []string{"get-many", "set-many"} {
		base := r.batchCell(op, baseBatch, baseCallers)
		if base.Calls == 0 {
			continue
		}
		for _, batch := range batchSizes {
			fmt.Fprintf(&b, "| %s | %s |", op, thousands(float64(batch)))
			for _, callers := range batchCallers {
				c := r.batchCell(op, batch, callers)
				fmt.Fprintf(&b, " %s (%s ms) |", quotient(c.KeysPerSec, base.KeysPerSec), rounded(c.P50, ratioDigits))
			}
			b.WriteByte('\n')
		}
	}
	return b.String()
}
