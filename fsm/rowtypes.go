package fsm

import "github.com/manykv/manykv/fsm/internal/layout"

// These types are part of the store's interface, and also of its rows.
type (
	// Pair is a stored pair; the zero value stands for a missing key.
	Pair = layout.Pair
	// Position tells how far a machine has applied its log.
	Position = layout.Position
	// Child is a shard that was split off another one.
	Child = layout.Child
)
