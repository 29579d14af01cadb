package guard

import "context"

// Intake protects a node's processors from the requests of all its ports. Package intake has the mechanism.
// Sizes are in bytes, and negative if they are unknown.
type Intake interface {
	// Admit waits until a request may begin, or returns why it is refused.
	Admit(ctx context.Context, bytes int64) error
	// Track records that an admitted request calls the store, until done is called.
	Track(bytes int64) (done func())
}
