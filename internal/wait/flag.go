package wait

// Flag is raised when there is work, and lowered by receiving from it. Raising a raised flag has no
// effect: the goroutine finds all work at once.
type Flag chan struct{}

// NewFlag returns a flag that is not raised.
func NewFlag() Flag { return make(Flag, 1) }

// Raise never blocks.
func (f Flag) Raise() {
	select {
	case f <- struct{}{}:
	default:
	}
}
