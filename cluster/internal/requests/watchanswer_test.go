package requests

import (
	"errors"
	"testing"

	"github.com/manykv/manykv/internal/memory"
)

// TestRoomForEvents: the size of an answer is limited, and so is the memory for all answers.
func TestRoomForEvents(t *testing.T) {
	const few, large = 100, 10_000
	for _, c := range []struct {
		name           string
		budget, before int
		entry          []int
		want           error
	}{
		{"a small event", large, 0, []int{few}, nil},
		{"a large event alone", large, 0, []int{large}, nil},
		{"a large event behind others", 100 * large, few, []int{large}, errPageFull},
		{"an entry with several large ones", 100 * large, 0, []int{large, large, large}, nil},
		{"more of them than the node has memory for", 5 * large, 0, []int{large, large, large}, errEntryTooLarge},
		{"more of them than are sent at once", 1 << 40, 0, []int{maxEntryEventBytes / 2, maxEntryEventBytes}, errEntryTooLarge},
		{"a busy node", -1, 0, []int{few}, errAnswers},
	} {
		n := memory.Budget{MaxBytes: int64(c.budget)}
		if c.budget < 0 {
			n.Charge(1)
		}
		used := n.Used()
		a := watchAnswer{maxBytes: 1000, reserved: memory.Reservation{Budget: &n}, bytes: c.before}
		var err error
		for _, size := range c.entry {
			if err = a.room(size); err != nil {
				break
			}
		}
		if !errors.Is(err, c.want) {
			t.Errorf("%s: %v, want %v", c.name, err, c.want)
		}
		a.reserved.Close()
		if n.Used() != used {
			t.Errorf("%s: %d bytes of the budget are not given back", c.name, n.Used()-used)
		}
	}
}
