package main

import (
	"errors"
	"fmt"
	"math/big"
	"strconv"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/manykv/manykv/internal/config"
	"github.com/manykv/manykv/internal/exitcode"
)

// parsed is the value of a flag that a function parses. The function's errors say what is allowed.
type parsed struct {
	kind  string // type name in help texts
	usual string // the default, as text
	set   func(text string) error
}

func (p *parsed) Set(text string) error { return p.set(text) }
func (p *parsed) Type() string          { return p.kind }
func (p *parsed) String() string        { return p.usual }

// parseTo returns a function that parses a text and stores the result in a flag's variable.
func parseTo[T any](to *T, parse func(text string) (T, error)) func(text string) error {
	return func(text string) (err error) {
		*to, err = parse(text)
		return err
	}
}

// durationFlags makes all duration flags of a command accept what config.Duration does: days, and plain numbers of seconds.
func durationFlags(cmd *cobra.Command) {
	cmd.Flags().VisitAll(func(flag *pflag.Flag) {
		plain := flag.Value
		if _, own := plain.(*parsed); own || plain.Type() != "duration" {
			return
		}
		if flag.DefValue == "0s" {
			flag.DefValue = "" // so that the help shows no default
		}
		flag.Value = &parsed{kind: "duration", usual: flag.DefValue, set: func(text string) error {
			d, err := config.Duration(text)
			if err != nil {
				return err
			}
			return plain.Set(d.String())
		}}
	})
}

// outputFlag adds -o, an alias of --json, to a command that has --json.
func outputFlag(cmd *cobra.Command) {
	f := cmd.Flags()
	if f.Lookup("json") == nil || f.Lookup("output") != nil || f.ShorthandLookup("o") != nil {
		return
	}
	value := &parsed{kind: "json|table", set: func(text string) error {
		switch text {
		case "json":
			return f.Set("json", "true")
		case "table":
			return f.Set("json", "false")
		default:
			return errors.New("want json or table")
		}
	}}
	f.VarP(value, "output", "o", "output format: json, or table (default; plain text where there is no table)")
	if addr := f.Lookup("addr"); addr != nil {
		f.Lookup("output").Annotations = addr.Annotations
	}
}

// inRange returns a usage error unless a flag's value is from low to high.
func inRange[N int | int64](flag string, value, low, high N) error {
	if value < low || value > high {
		return exitcode.Usagef("--%s %d, want %d to %d", flag, value, low, high)
	}
	return nil
}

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
	if !ok {
		return err
	}
	switch wrong.GetFlag().Value.(type) {
	case *config.Flag, *parsed: // their errors say what is allowed
		return fmt.Errorf("--%s %q, %w", wrong.GetFlag().Name, wrong.GetValue(), errors.Unwrap(wrong))
	}
	kind := wrong.GetFlag().Value.Type()
	want, ok := wantedValues[kind]
	if !ok {
		return err
	}
	// The error of pflag is the same for a number that is too large and for a text that is no number.
	if n, whole := new(big.Int).SetString(wrong.GetValue(), 0); whole && !n.IsInt64() && kind != "bool" {
		return fmt.Errorf("--%s %q, %w", wrong.GetFlag().Name, wrong.GetValue(), strconv.ErrRange)
	}
	return fmt.Errorf("--%s %q, want %s", wrong.GetFlag().Name, wrong.GetValue(), want)
}
