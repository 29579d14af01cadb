package memory

import (
	"strings"
	"testing"

	"github.com/manykv/manykv/internal/testhook/invariant"
	"github.com/manykv/manykv/internal/testkit"
)

func TestInvariantOfABudget(t *testing.T) {
	b := Budget{MaxBytes: 100, Temporary: true}
	b.Take(10)
	got := testkit.PanicOf(func() { b.Give(11) })
	if strings.Contains(got, "got back 11 bytes, but only 10") != invariant.Enabled {
		t.Errorf("the panic is %q, with checks %v", got, invariant.Enabled)
	}
}
