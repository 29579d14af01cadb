package kv

import (
	"errors"
	"testing"
)

// The texts are those that released nodes send.
func TestSubclassesCrossTheNetwork(t *testing.T) {
	for _, c := range []struct {
		sent, class, wider error
		text               string
	}{
		{QuotaError("logs", "2 MiB", "1 MiB"), ErrQuota, ErrNoSpace, `no space: bucket "logs" holds about 2 MiB, and its quota is 1 MiB; reads and deletes still work`},
		{NoNodeError("n4:7400", "refused"), ErrNoNode, ErrInvalid, "invalid: no node answers at n4:7400 (refused)"},
	} {
		code := CodeOf(c.sent)
		got := code.Err(c.sent.Error())
		if code != CodeOf(c.wider) || !errors.Is(got, c.class) || !errors.Is(got, c.wider) || got.Error() != c.text {
			t.Errorf("got code %d and %q, want %q with both of its classes", code, got, c.text)
		}
		if errors.Is(code.Err("another reason"), c.class) {
			t.Errorf("every error with code %d has the class of %q", code, c.text)
		}
	}
}
