package main

import (
	"cmp"
	"errors"
	"io/fs"
	"path/filepath"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"github.com/manykv/manykv/cmd/internal/exitcode"
	"github.com/manykv/manykv/cmd/internal/terminal"
	"github.com/manykv/manykv/transport/pki"
)

func certListCommand(t *terminal.Terminal) *cobra.Command {
	var dir string
	cmd := &cobra.Command{
		Use:   "list",
		Short: "List certificates and when they expire",
		Long: `List the certificates in a directory, starting with the CAs in ca.crt. For each one the
table shows its identity, its expiry date, the number of days left, and its CA, as the
first 8 digits of the CA's SHA-256 fingerprint. WARNING marks certificates that have
expired, that expire within 30 days, 7 days or one day, or that nodes would reject.`,
		RunE: func(*cobra.Command, []string) error {
			listed, left, err := pki.List(dir)
			if errors.Is(err, fs.ErrNotExist) {
				return exitcode.Hint(err, "--dir names the directory with the certificates: that of 'manykv up' is .manykv/certs")
			}
			if err != nil {
				return err
			}
			rows := [][]string{{"FILE", "ROLE", "NAME", "CLUSTER", "ENDS", "DAYS", "CA", "WARNING"}}
			for _, l := range listed {
				rows = append(rows, []string{
					filepath.Base(l.File), cmp.Or(l.Role, "-"), cmp.Or(l.Name, "-"), cmp.Or(l.Cluster, "-"),
					l.Ends.Format(time.DateOnly), strconv.Itoa(l.Days), cmp.Or(l.CA, "-"), cmp.Or(l.Warning, "-"),
				})
			}
			return errors.Join(append(left, t.ResultTable(listed, rows))...)
		},
	}
	cmd.Flags().BoolVar(&t.AsJSON, "json", false, "print one JSON array")
	return certDir(cmd, &dir)
}
