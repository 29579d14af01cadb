//go:build !wasip1

package guest

import (
	"errors"
	"strings"
	"testing"
)

func TestOpenOutsideWebAssembly(t *testing.T) {
	b, err := Open("")
	if b != nil || !errors.Is(err, errors.ErrUnsupported) || !strings.Contains(err.Error(), "GOOS=wasip1 GOARCH=wasm") {
		t.Errorf("got %v, %v; want an error that says how to build the program", b, err)
	}
}
