package main

// A command whose last arguments are optional also accepts a command line without its bucket, and takes the next
// argument for it. Any of these arguments is a valid name, so the command can only warn.

import (
	"context"
	"errors"
	"os"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/kv"
)

// forgottenBucket returns a question for the user if cmd's first argument looks like one that should follow the
// bucket. Otherwise it returns "".
func forgottenBucket(cmd *cobra.Command) string {
	args := cmd.Flags().Args()
	var looksLike string
	switch {
	case len(args) == 0:
		return ""
	case cmd.Name() == "import" && isRegularFile(args[0]): // a directory is often named like its bucket
		looksLike = "a file"
	case cmd.Name() == "incr" && len(args) == 2 && isInteger(args[1]):
		looksLike = "a key, followed by DELTA"
	case strings.HasPrefix(cmd.Name(), "set") && strings.Contains(args[0], "="):
		looksLike = "KEY=VALUE"
	default:
		return ""
	}
	return strconv.Quote(args[0]) + " looks like " + looksLike + ". Did you forget the bucket? The usage is '" +
		cmd.Root().Name() + " " + cmd.Use + "'"
}

func isRegularFile(path string) bool {
	info, err := os.Stat(path)
	return err == nil && info.Mode().IsRegular()
}

func isInteger(text string) bool {
	_, err := strconv.ParseInt(text, 10, 64)
	return err == nil
}

// warnForgotten warns if --create is about to create a bucket whose name was probably meant as another argument. It is
// silent about an existing bucket, so that scripts that do mean that name are warned only once.
func (t *cli) warnForgotten(ctx context.Context, c *client.Client, name string) {
	if !t.create || t.forgotten == "" {
		return
	}
	if _, err := c.Bucket(ctx, name); errors.Is(err, kv.ErrNoSuchStore) { // opening the bucket reports other errors
		t.Err.Printf("warning: creating bucket %q, but %s\n", name, t.forgotten)
	}
}
