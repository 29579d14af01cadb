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

// An error that joins several has a line for each.
func TestACellWithLineBreaksHidesNoRows(t *testing.T) {
	var shown strings.Builder
	(&Output{Writer: &shown}).Table(false, [][]string{{"NODE", "PROBLEM"}, {"n1", "one\ntwo"}, {"n2", "three"}})
	if want := "NODE  PROBLEM\nn1    one\ntwo\nn2    three\n"; shown.String() != want {
		t.Errorf("got %q, want %q", &shown, want)
	}
}
