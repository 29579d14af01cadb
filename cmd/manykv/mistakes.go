package main

import (
	"errors"
	"fmt"
	"strconv"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/manykv/manykv/internal/config"
)

// Plain error messages for common mistakes, instead of those that libraries write for programmers.

// flagMistake rewrites cobra's error about a flag.
func flagMistake(cmd *cobra.Command, err error) error {
	if unknown, ok := errors.AsType[*pflag.NotExistError](err); ok {
		if many := manyOf(cmd); many != nil && many.Flags().Lookup(unknown.GetSpecifiedName()) != nil {
			return fmt.Errorf("%w; '%s' has it", err, many.CommandPath())
		}
		return err
	}
	wrong, ok := errors.AsType[*pflag.InvalidValueError](err)
	if !ok || errors.Is(err, strconv.ErrRange) {
		return err
	}
	want := ""
	switch wrong.GetFlag().Value.(type) {
	case *config.Flag, *parsed: // their errors say what is allowed
		return fmt.Errorf("--%s %q, %w", wrong.GetFlag().Name, wrong.GetValue(), errors.Unwrap(wrong))
	}
	switch wrong.GetFlag().Value.Type() {
	case "int", "int64":
		want = "a whole number"
	case "uint", "uint64":
		want = "a whole number, 0 or more"
	case "bool":
		want = "true or false"
	default:
		return err
	}
	return fmt.Errorf("--%s %q, want %s", wrong.GetFlag().Name, wrong.GetValue(), want)
}
