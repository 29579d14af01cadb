package main

import (
	"errors"

	"github.com/spf13/cobra"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/internal/exitcode"
	"github.com/manykv/manykv/kv"
)

const casHelp = `Set the value of a key only if the key still has the version given by --version or, with
--absent, has no value. Then print the new version. VALUE "-" reads all of standard
input. Every write gives the key a new version. To see the current one:

  manykv get files k --with-version          {"key":"k","value":"old","version":17}
  manykv cas files k new --version 17
  manykv cas files lock me --absent --ttl 30s

The new value is always a string, even if it replaces a hash.

If the version does not match, nothing is changed: the command prints the current
version (0: no value) on standard error and exits with code 3. If it fails with an
unknown outcome, the value may have been set; check with 'get --with-version'.

Exit codes: 0 success; 1 failure, including an invalid bucket name, key or value; 2
usage error; 3 the key has another version.`

func casCommand(t *cli) *cobra.Command {
	var version uint64
	var absent bool
	var lasts ttl
	cmd := &cobra.Command{
		Use:   "cas BUCKET KEY VALUE",
		Short: "Set the value of a key only if its version matches (compare-and-swap)",
		Long:  casHelp,
		RunE: func(cmd *cobra.Command, args []string) error {
			switch given := cmd.Flags().Changed("version"); {
			case given == absent:
				return exitcode.Usagef("want either --version or --absent")
			case given && version == 0:
				return exitcode.Usagef("--version 0, want 1 or more; --absent is for a key without a value")
			}
			value, err := valueArg(args[2], t.In)
			if err != nil {
				return err
			}
			return t.bucket(cmd.Context(), args[0], func(b *client.Bucket) error {
				now, err := lasts.of(b).CompareAndSwap(cmd.Context(), args[1], version, value)
				if err == nil {
					t.Out.Printf("%d\n", now)
					hintHash(t.Err, value)
				}
				return conflict(err)
			})
		},
	}
	cmd.Flags().Uint64Var(&version, "version", 0, "version that the key must have")
	cmd.Flags().BoolVar(&absent, "absent", false, "require that the key has no value")
	t.creates(cmd)
	lasts.add(cmd.Flags(), "the pair")
	return t.connects(takesValue(cmd))
}

// conflict adds the exit code to the error of a version conflict, which names the current version.
func conflict(err error) error {
	if !errors.Is(err, kv.ErrConflict) {
		return err
	}
	if batch, ok := errors.AsType[*kv.BatchError](err); ok {
		err = batch.Err // one key needs no counts
	}
	return exitcode.Exit{Err: err, Code: exitcode.Conflict}
}
