package main

import (
	"context"
	"errors"
	"fmt"
	"os"
)

func main() {
	if err := run(context.Background(), os.Args[1:]); err != nil {
		fmt.Fprintln(os.Stderr, "app:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context, args []string) error {
	switch {
	case len(args) == 3 && args[0] == "load":
		return load(ctx, args[1], args[2], os.Stdin)
	case len(args) == 5 && args[0] == "node":
		return node(ctx, args[1], args[2], args[3], args[4])
	default:
		return errors.New("usage: app load CONFIG BUCKET | app node CERTS DATA PROGRAM COMPONENT")
	}
}

// refused checks that an error is the one that programs compare it with.
func refused(what string, err, as error) error {
	switch {
	case errors.Is(err, as):
		return nil
	case err == nil:
		return fmt.Errorf("%s is no error, want %w", what, as)
	}
	return fmt.Errorf("%s: %w, want %w", what, err, as)
}

// want returns err or, if that is nil and ok is false, an error with what was found.
func want(ok bool, err error, found string, a ...any) error {
	if err == nil && !ok {
		err = fmt.Errorf(found, a...)
	}
	return err
}
