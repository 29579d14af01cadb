package requests

import (
	"context"
	"errors"
	"testing"

	"github.com/manykv/manykv/coordinator/wire"
)

func TestARequestWhoseCallerHasLeftIsDropped(t *testing.T) {
	ctx, leave := context.WithCancel(t.Context())
	leave()
	if _, err := new(Server).Serve(ctx, wire.MethodParts, nil); !errors.Is(err, errCallerLeft) {
		t.Errorf("got %v, want %v", err, errCallerLeft)
	}
}
