package main

import (
	"cmp"
	"errors"
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/manykv/manykv/cmd/internal/terminal"
)

func certRenewCommand(t *terminal.Terminal) *cobra.Command {
	var from signing
	var out string
	cmd := &cobra.Command{
		Use:   "renew [NAME...]",
		Short: "Replace certificates and keys with new ones",
		Long: `Replace NAME.crt and NAME.key with a new pair for the same identity, hosts and usages,
valid for one year. Without NAME, all pairs in the directory are renewed. The files are
replaced atomically: readers see either the old pair or the new one, even after a crash.
Certificates that were not created for manykv, or whose CA is not in ca.crt, are reported
and left unchanged.

Nodes and clients load the new files within a minute. To change the CA, first add the new
CA to ca.crt on every machine, then pass it with --ca-cert and --ca-key.`,
		RunE: func(_ *cobra.Command, args []string) error {
			ca, err := from.open(t)
			if err != nil {
				return err
			}
			pairs, left, err := ca.Pairs(from.Dir, args)
			if err != nil {
				return err
			}
			if len(args) > 0 && len(left) > 0 {
				return errors.Join(left...) // before anything is changed
			}
			for _, why := range left {
				t.Err.Printf("left unchanged: %v\n", why)
			}
			to := cmp.Or(out, from.Dir)
			for _, pair := range pairs {
				if err := ca.Renew(pair, to); err != nil {
					return err
				}
				t.Out.Printf("%s\n%s\n", filepath.Join(to, pair.Name+".crt"), filepath.Join(to, pair.Name+".key"))
			}
			return nil
		},
	}
	cmd.Flags().StringVar(&out, "out", "", "`directory` to write the new pairs to, without overwriting files there; the old ones are kept")
	return from.flags(cmd)
}
