package httpapi

import (
	"strings"
	"testing"
)

func TestLargeValuesReserveNoFurtherResults(t *testing.T) {
	for body, want := range map[string]int{
		`[{"key":""},{"key":""}]`: 2,
		`[{"key":"a","if_version":0,"value":"` + strings.Repeat("x", 100_000) + `"}]`: 1,
	} {
		if got := maxElements([]byte(body)); got != want {
			t.Errorf("%.40s: got %d elements, want %d", body, got, want)
		}
	}
}
