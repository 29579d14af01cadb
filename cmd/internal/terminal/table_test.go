package terminal

import (
	"strings"
	"testing"
)

func TestTablesWithoutRowsPrintNothing(t *testing.T) {
	for _, right := range []bool{false, true} {
		for _, width := range []int{0, 80} {
			var shown strings.Builder
			out := &Output{Writer: &shown, Width: width}
			out.Table(right, nil)
			out.Table(right, [][]string{})
			if shown.Len() > 0 {
				t.Errorf("right %v, width %d: got %q, want nothing", right, width, &shown)
			}
		}
	}
}
