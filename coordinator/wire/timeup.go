package wire

import (
	"context"
	"fmt"

	"github.com/manykv/manykv/kv"
)

// CodeTimeUp tells a caller to treat a shard as if it had been retried until the deadline. Only nodes with
// injected faults send it (package fault): with StatusNotLeader, with an unknown outcome, or for a whole
// batch that they coordinate.
const CodeTimeUp kv.Code = 255

// ErrTimeUp takes the place of the context's error in a call that has ended because of CodeTimeUp.
var ErrTimeUp = fmt.Errorf("%w", context.DeadlineExceeded)

// TimeUp reports whether the answer to one call has CodeTimeUp. Either all its results have that code, or none.
func (a *PartAnswer) TimeUp() bool {
	return a.Code == CodeTimeUp || len(a.Results) > 0 && a.Results[0].Code == CodeTimeUp
}
