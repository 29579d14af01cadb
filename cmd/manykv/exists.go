package main

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/cmd/internal/exitcode"
)

const existsHelp = `Check whether a key exists. Print true or false.` + exitsHelp + ` The answer false also exits with 1. To tell it from a
failure, compare the output:

  case $(manykv exists b k) in true) echo yes;; false) echo no;; *) echo failed;; esac`

func existsCommand(t *cli) *cobra.Command {
	return t.connects(&cobra.Command{
		Use:   "exists BUCKET KEY",
		Short: "Check whether a key exists: print true and exit with 0, or print false and exit with 1",
		Long:  existsHelp,
		RunE: t.inBucket(func(ctx context.Context, b *client.Bucket, args []string) error {
			there, err := b.Exists(ctx, args[1])
			if err != nil {
				return err
			}
			t.Out.Printf("%t\n", there)
			if !there {
				return exitcode.Exit{Code: exitcode.Failed}
			}
			return nil
		}),
	})
}
