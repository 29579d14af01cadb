package main

import (
	"errors"
	"io"
	"strings"
	"testing"

	"github.com/manykv/manykv/internal/testkit"
)

func TestASecondValueOfASelectorIsRefused(t *testing.T) {
	for line, refused := range map[string]bool{
		"import --key-column pk --key-column sk":     true,
		"set-many --value-column a --value-column b": true,
		"export --prefix a --prefix b":               true,
		"delete-many --prefix a --prefix b":          true,
		"restore --bucket a --bucket b":              true,
		"import --key-column pk --key-column pk":     false,
		"get --timeout 1s --timeout 2s":              false,
		"status --watch=1s --watch=2s":               false,
		"user add --bucket a --bucket b":             false,
	} {
		cmd, flags, err := printsTo(io.Discard).root().Find(strings.Fields(line))
		testkit.Must(t, err)
		err = cmd.ParseFlags(flags)
		if (err != nil) != refused || refused && !errors.Is(flagMistake(cmd, err), errRepeated) {
			t.Errorf("%s: got %v, want a refusal: %t", line, err, refused)
		}
	}
}
