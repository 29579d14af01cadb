package coordinator

import (
	"fmt"
	"testing"

	"github.com/manykv/manykv/coordinator/route"
	"github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/transport"
)

// TestRefusalsOfOlderNodes: newer versions refuse with a code, and their text does not matter.
// Released versions refuse only with a text.
func TestRefusalsOfOlderNodes(t *testing.T) {
	for _, c := range []struct {
		code                transport.Code
		text                string
		method, read, write bool // not supported
	}{
		{transport.CodeNoMethod, "", true, false, false},
		{transport.CodeMalformed, "", false, true, false},
		{transport.CodeFailed, wire.NoSuchMethod + ": 13", true, false, false},
		{transport.CodeFailed, "the request: " + kv.ErrMalformed.Error(), false, true, false},
		{transport.CodeFailed, "disk full", false, false, false},
		{transport.CodeRefused, wire.NoSuchMethod, false, false, false},
		{transport.CodeDenied, kv.ErrMalformed.Error(), false, false, false},
	} {
		err := fmt.Errorf("node n1: %w", &transport.RemoteError{Code: c.code, Message: c.text})
		if got := route.LacksMethod(err); got != c.method {
			t.Errorf("%v: lacks the method: %v, want %v", err, got, c.method)
		}
		if got := lacksOperation(wire.OpItems, err); got != c.read {
			t.Errorf("%v: lacks the operation: %v, want %v", err, got, c.read)
		}
		if got := lacksOperation(wire.OpSet, err); got != c.write { // the first release has this operation, so no node lacks it
			t.Errorf("%v: lacks set-many: %v, want %v", err, got, c.write)
		}
	}
}
