package main

import (
	"errors"
	"fmt"
	"io"
	"os"
	"regexp"
	"strings"

	"github.com/spf13/cobra"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/internal/exitcode"
	"github.com/manykv/manykv/internal/terminal"
	"github.com/manykv/manykv/kv"
)

const setHelp = `Set the value of a key. VALUE is text, or "-" to read all of standard input. --file
reads the value from a file. Put "--" before a VALUE that begins with a dash.

With --ttl, the key expires after that time. Setting it again without --ttl removes the
expiry. 'manykv expire' changes the expiry and keeps the value.

The value is always a string, even if it replaces a hash. 'manykv set-many' can set hashes.

If the outcome is unknown, the value may have been set, or may be set later. Running the
command again is a second write, and either one can overwrite a newer value. If that
matters, use 'manykv cas' instead.`

func setCommand(t *cli) *cobra.Command {
	var file string
	var lasts ttl
	cmd := &cobra.Command{
		Use:   "set BUCKET KEY VALUE",
		Short: "Set the value of a key",
		Long:  setHelp + exitsHelp,
		Args: func(cmd *cobra.Command, args []string) error {
			if file != "" && len(args) == 2 {
				unmark(args)
				return nil
			}
			return asUsed(cmd, args)
		},
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			var value []byte
			switch {
			case file == "":
				value, err = valueArg(args[2], t.In)
			case len(args) > 2:
				return exitcode.Usagef("want either VALUE or --file")
			default:
				value, err = fileValue(file, t.In)
			}
			if err != nil {
				return err
			}
			return t.bucket(cmd.Context(), args[0], func(b *client.Bucket) error {
				if err := lasts.of(b).Set(cmd.Context(), args[1], value); err != nil {
					return err
				}
				if file == "" {
					hintMisread(t.Err, args[1], args[2])
				}
				hintHash(t.Err, value)
				return nil
			})
		},
	}
	cmd.Flags().StringVar(&file, "file", "", "read the value from this `file`")
	t.creates(cmd)
	lasts.add(cmd.Flags(), "the pair")
	return t.connects(takesValue(cmd))
}

// hintMisread warns about arguments that have a special meaning in other programs: @FILE, and several KEY=VALUE pairs.
func hintMisread(out *terminal.Output, key, value string) {
	name, at := strings.CutPrefix(value, "@")
	if info, err := os.Stat(name); at && err == nil && info.Mode().IsRegular() {
		out.Printf("hint: stored the text %q; to store the file's content, use --file %s\n", value, name)
	}
	if strings.Contains(key, "=") && strings.Contains(value, "=") {
		out.Printf("hint: the key is %q; 'manykv set-many' sets KEY=VALUE pairs\n", key)
	}
}

// hintHash warns about a string that looks like a hash, as the edited output of get does.
func hintHash(out *terminal.Output, value []byte) {
	if encodedHash.Match(value) {
		out.Printf("hint: stored a string, not a hash; to set a hash, give its fields to 'manykv set-many'\n")
	}
}

// encodedHash matches the beginning of a hash, because an edit may leave wrong lengths in the rest.
var encodedHash = regexp.MustCompile(`^\*\d+\r?\n\$\d+\r?\n`)

// valueArg returns the bytes of an argument or, for "-", of standard input.
func valueArg(arg string, in io.Reader) ([]byte, error) {
	if arg == "-" {
		return readValue(in, "standard input")
	}
	return []byte(arg), nil
}

// fileValue returns the bytes of a file or, for "-", of standard input.
func fileValue(name string, in io.Reader) ([]byte, error) {
	if name == "-" {
		return valueArg(name, in)
	}
	f, err := os.Open(name)
	if err != nil {
		return nil, fmt.Errorf("value file: %w", err)
	}
	defer func() { _ = f.Close() }() // it was only read
	return readValue(f, name)
}

// readValue reads a value up to the size limit.
func readValue(r io.Reader, from string) ([]byte, error) {
	maxBytes := kv.Limits{}.WithDefaults().ValueBytes
	value, err := io.ReadAll(io.LimitReader(r, int64(maxBytes)+1))
	if err != nil {
		return nil, fmt.Errorf("read the value from %s: %w", from, err)
	}
	if len(value) > maxBytes {
		return nil, fmt.Errorf("%w: the value on %s has more than %d bytes", kv.ErrTooLarge, from, maxBytes)
	}
	return value, nil
}

// takesValue makes a command with a VALUE explain how to pass one that begins with a dash.
// -h still prints help, but not after BUCKET and KEY, where it would store nothing and
// exit with 0.
func takesValue(cmd *cobra.Command) *cobra.Command {
	help := cmd.Flags().Bool("help", false, "help for "+cmd.Name())
	cmd.Flags().BoolFuncP("h", "h", "", func(string) error {
		if cmd.Flags().NArg() == 2 {
			return errHelpLetter
		}
		*help = true
		return nil
	})
	cmd.Flags().Lookup("h").Hidden = true
	cmd.SetFlagErrorFunc(func(cmd *cobra.Command, err error) error {
		if errors.Is(err, errHelpLetter) {
			err = errHelpLetter
		} else {
			err = flagMistake(cmd, err)
		}
		if cmd.Flags().NArg() != 2 {
			return err
		}
		return fmt.Errorf("%w; a VALUE that begins with a dash comes after --, as in: %s BUCKET KEY -- -h", err, cmd.CommandPath())
	})
	return cmd
}

var errHelpLetter = errors.New("-h in place of VALUE")
