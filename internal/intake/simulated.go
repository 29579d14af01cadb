package intake

import (
	"time"

	"github.com/manykv/manykv/internal/wait"
)

// NewSimulated returns a Gate for virtual time, in which computing is free. Its node has one processor, which each
// request occupies for the given time.
func NewSimulated(cost time.Duration) *Gate {
	var processor wait.Mutex
	compute := func(d time.Duration) func() {
		return func() {
			processor.Lock()
			defer processor.Unlock()
			time.Sleep(d)
		}
	}
	return &Gate{cores: 1, pass: compute(0), woken: compute(0), begun: compute(cost)}
}
