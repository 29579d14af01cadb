package main

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/cmd/internal/transfer"
	"github.com/manykv/manykv/internal/exitcode"
	"github.com/manykv/manykv/internal/records"
	"github.com/manykv/manykv/internal/terminal"
	"github.com/manykv/manykv/kv"
)

const setManyHelp = `Set many keys. Give them as KEY=VALUE arguments. Without arguments, or with "-", they
are read from standard input, as lines of JSON or in another format that 'manykv import'
supports:

  {"key":"k","value":"text"}
  {"key":"k","value_base64":"AP8="}
  {"key":"k","fields":{"name":"Ada"}}     a hash

--key-column and --value-column select the columns of a table or the fields of JSON
objects. As in 'manykv import', a sign of missing or misread input is an error unless
--accept names it.

--ttl sets the expiry of all pairs. Without it, pairs on standard input may have their own:
"ttl":90 in seconds, or "expires" with a time. A pair that has already expired deletes its key.

If a key occurs more than once, the last value wins, but in a table or with chosen fields
that is an error.
Standard input may be of any length. It is sent in calls of at most 1,000 keys and 4 MiB,
one after the other, until one fails. A batch is not atomic: after a failure, the command
reports how many keys were applied, were not applied or have an unknown outcome, and names
the first ones.
If the cluster's disks are full, it waits for up to --space-wait; with KEY=VALUE arguments,
only if that flag is given.` + exitsHelp

func setManyCommand(t *cli) *cobra.Command {
	var input pairsFlags
	var lasts ttl
	cmd := &cobra.Command{
		Use:   "set-many BUCKET [KEY=VALUE...]",
		Short: "Set many keys, from arguments or standard input",
		Long:  setManyHelp,
		RunE: func(cmd *cobra.Command, args []string) error {
			input.IgnoreExpiry, input.RefuseVersions = lasts != 0, true
			given, err := pairArgs(args[1:], &input)
			if err != nil {
				return err
			}
			if given != nil && !cmd.Flags().Changed("space-wait") { // a few pairs are easy to send again
				t.spaceWait = 0
			}
			in := t.In
			checkInput := func() (err error) {
				if given == nil {
					in, err = t.transferConfig().CheckFirst(in, input.Options)
				}
				return err
			}
			return t.target(cmd.Context(), args[0], checkInput, func(b *client.Bucket) error {
				cfg := t.transferConfig()
				cfg.Resend = t.client.Load()
				pairs := transfer.Each(given)
				if given == nil {
					pairs = cfg.ReadPairs(in, input.Options)
				}
				tally, err := cfg.SetAll(cmd.Context(), lasts.forAll(b), pairs)
				return reportTally(t.Terminal, &tally, err, setKeys)
			})
		},
	}
	input.add(t, cmd.Flags())
	lasts.add(cmd.Flags(), "all pairs")
	t.creates(cmd)
	t.waitsForSpace(cmd)
	cmd.Flags().BoolVar(&t.AsJSON, "json", false, "print the summary as JSON")
	return t.connects(cmd)
}

// fromInput reports whether the arguments say that the pairs are on standard input.
func fromInput(args []string) bool { return len(args) == 0 || slices.Equal(args, []string{"-"}) }

// pairArgs returns the pairs given as arguments, or none if they are on standard input.
func pairArgs(args []string, input *pairsFlags) ([]records.Record, error) {
	switch {
	case fromInput(args):
		return nil, input.check()
	case input.given():
		return nil, exitcode.Usagef("%s are for standard input, not for KEY=VALUE arguments", pairsFlagNames)
	}
	return parsePairs(args)
}

// parsePairs parses KEY=VALUE arguments. A key that contains '=' needs JSON.
func parsePairs(args []string) ([]records.Record, error) {
	pairs := make([]records.Record, len(args))
	for i, arg := range args {
		key, value, ok := strings.Cut(arg, "=")
		if !ok {
			return nil, exitcode.Usagef("argument %q, want KEY=VALUE, or no arguments and lines of JSON on standard input", arg)
		}
		pairs[i].Pair = kv.Pair{Key: key, Value: []byte(value)}
	}
	return pairs, nil
}

// reportTally prints the outcomes of all keys, as formatted by done if all succeeded, and
// returns err.
func reportTally(t *terminal.Terminal, tally *transfer.Tally, err error, done func(*transfer.Tally) string) error {
	if err == nil || t.AsJSON {
		return errors.Join(err, t.Result(tally, "%s\n", done(tally)))
	}
	if tally.Calls == 0 {
		return err
	}
	for _, c := range tally.Concerned { // the first keys not applied or of unknown outcome
		t.Err.Printf("  %s: %q\n", c.Outcome, c.Key)
	}
	if more := tally.NotApplied + tally.Unknown - len(tally.Concerned); more > 0 {
		t.Err.Printf("  and %d more\n", more)
	}
	if batch, ok := errors.AsType[*kv.BatchError](err); ok {
		err = batch.Err // its counts are included in the tally
	}
	return exitcode.Hint(fmt.Errorf("%s in %s: %d applied, %d not applied, %d unknown; the rest of the input was not sent: %w",
		terminal.Count(tally.Applied+tally.NotApplied+tally.Unknown, "key", "keys"), terminal.Count(tally.Calls, "call", "calls"),
		tally.Applied, tally.NotApplied, tally.Unknown, err), "it is safe to run the same command again")
}

func setKeys(t *transfer.Tally) string {
	text := fmt.Sprintf("set %s in %s", terminal.Count(t.Applied, "pair", "pairs"), terminal.Count(t.Calls, "call", "calls"))
	if t.Expired > 0 {
		text += fmt.Sprintf("; %s had expired", terminal.Count(t.Expired, "other", "others"))
	}
	if t.Metadata > 0 {
		text += fmt.Sprintf("; the metadata of %s was left out", terminal.Count(t.Metadata, "pair", "pairs"))
	}
	return text
}
