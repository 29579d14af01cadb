package main

import (
	"errors"
	"fmt"
	"strconv"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/manykv/manykv/internal/config"
)

// wantedValues describes what pflag's types of flags accept.
var wantedValues = map[string]string{
	"int": "a whole number", "int64": "a whole number",
	"uint": "a whole number, 0 or more", "uint64": "a whole number, 0 or more",
	"bool": "true or false",
}

// flagMistake rewrites cobra's error about a flag, which is written for programmers.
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
	switch wrong.GetFlag().Value.(type) {
	case *config.Flag, *parsed: // their errors say what is allowed
		return fmt.Errorf("--%s %q, %w", wrong.GetFlag().Name, wrong.GetValue(), errors.Unwrap(wrong))
	}
	want, ok := wantedValues[wrong.GetFlag().Value.Type()]
	if !ok {
		return err
	}
	return fmt.Errorf("--%s %q, want %s", wrong.GetFlag().Name, wrong.GetValue(), want)
}
