package loads

import (
	"errors"
	"strings"
	"testing"

	"github.com/manykv/manykv/coordinator/reload"
	"github.com/manykv/manykv/internal/exitcode"
	"github.com/manykv/manykv/kv"
)

func TestHintsNameTheFlagsThatAllowTheSize(t *testing.T) {
	for err, want := range map[error]string{
		reload.ErrEmpty: "--allow-empty to replace the bucket anyway",
		&reload.TooFewError{Pairs: 899, Want: 900}:                  "as in --min-pairs 899",
		&reload.TooFewError{Pairs: 999, Want: 900, Truncated: true}: "use --accept truncated",
		&reload.TooFewError{Pairs: 600, Want: 900, Truncated: true}: "use --accept truncated --min-pairs 600",
	} {
		if got, _ := errors.AsType[exitcode.Hinted](hintReplace(err, "next", "")); !strings.HasSuffix(got.Hint, want) {
			t.Errorf("got the hint %q, want %q", got.Hint, want)
		}
	}
}

func TestAnUnknownSwapIsNotSimplyRepeated(t *testing.T) {
	for swaps, want := range map[bool]string{false: "Repeat the command", true: "could swap them back"} {
		got, _ := errors.AsType[exitcode.Hinted](hintSwitch(kv.ErrUnknown, "next", swaps))
		if !strings.Contains(got.Hint, want) {
			t.Errorf("got the hint %q, want %q", got.Hint, want)
		}
	}
}
