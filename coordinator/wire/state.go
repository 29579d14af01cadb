package wire

import "github.com/manykv/manykv/kv"

// State is what is known about a command, or about one key of a write. The numbers are part of the
// protocol.
type State uint8

const (
	// NotApplied: no copy was applied, and none can be any more.
	NotApplied State = iota
	// InDoubt: a copy may have been applied, or may still be; a retry finds out.
	InDoubt
	// Applied: the write was applied, and no copy will be applied again.
	Applied
	// Refused: the state machine refused the write, and will refuse every copy.
	Refused
	// Forgotten: no copy will be applied any more, and nobody can tell for which keys one was.
	Forgotten
)

// Final reports whether the state cannot change any more.
func (s State) Final() bool { return s >= Applied }

// Outcome returns the outcome of a key that callers get.
func (s State) Outcome() kv.Outcome {
	switch s {
	case NotApplied, Refused:
		return kv.OutcomeNotApplied
	case Applied:
		return kv.OutcomeApplied
	default:
		return kv.OutcomeUnknown
	}
}

// Merge returns the state after an answer has reported the state of one copy. A final state stays,
// and a copy that was not applied says nothing about the others.
func (s State) Merge(said State) State {
	if s.Final() || said == NotApplied {
		return s
	}
	return said
}
