package terminal

import (
	"errors"
	"io"
	"testing"

	"github.com/manykv/manykv/internal/testkit"
)

func TestAReadErrorConfirmsNothing(t *testing.T) {
	typed := []byte("files2\n")
	for fault := range testkit.Faults(len(typed)) {
		term := &Terminal{In: fault.Reader(typed), Err: &Output{Writer: io.Discard}, CanAsk: true}
		if err := term.Confirm(t.Context(), "This deletes files.", "files"); !errors.Is(err, ErrDeclined) {
			t.Errorf("%v: got %v, want %v", fault, err, ErrDeclined)
		}
	}
}
