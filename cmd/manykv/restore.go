package main

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/cmd/internal/backup"
	"github.com/manykv/manykv/cmd/internal/exitcode"
	"github.com/manykv/manykv/cmd/internal/terminal"
	"github.com/manykv/manykv/kv"
)

const restoreHelp = `Restore a backup into a cluster of any size that has no buckets, or a single bucket into a
cluster that is in use.` + placesHelp + `

If PLACE is a directory, the newest backup is restored, but backups that a new cluster made of
itself while it was empty are skipped. If the choice is unclear, because several clusters have
backups there or the newest has no pairs to restore, the command lists the candidates and
fails. Then name a file.

Without --bucket, everything is restored: all buckets, then the users with their secrets.
Existing users stay unchanged.

With --bucket, only this bucket is restored. --as gives it another name, for example to
compare yesterday's state with today's:

  manykv restore backups/ --bucket files --as files-yesterday

Pairs that have expired since the backup was made are skipped.

Existing buckets are not changed, unless --existing is given. Use it to continue after an
interrupted restore: it writes all pairs again, and keeps other pairs in existing buckets.

A damaged backup fails the restore. With --skip-damaged, only the damaged parts are skipped.` + exitsHelp

func restoreCommand(t *cli) *cobra.Command {
	var o backup.RestoreOptions
	cmd := &cobra.Command{
		Use:   "restore PLACE",
		Short: "Restore a backup, or one bucket of it",
		Long:  restoreHelp,
		RunE: func(cmd *cobra.Command, args []string) error {
			if o.As != "" && o.Bucket == "" {
				return exitcode.Usagef("--as needs --bucket: it is the new name of that bucket")
			}
			at, err := backup.OpenPlace(cmd.Context(), args[0])
			if err != nil {
				return exitcode.Usage(err)
			}
			return t.connect(cmd.Context(), func(c *client.Client) error { return restore(cmd.Context(), t, c, at, o) })
		},
	}
	f := cmd.Flags()
	f.StringVar(&o.Bucket, "bucket", "", "restore only this `bucket`")
	f.StringVar(&o.As, "as", "", "restore the bucket under another `name`")
	f.BoolVar(&o.Existing, "existing", false, "also write into existing buckets, and overwrite pairs with the same keys")
	f.BoolVar(&o.SkipDamaged, "skip-damaged", false, "restore what can be read of a damaged backup; exit code 1 if pairs are missing")
	f.BoolVar(&t.AsJSON, "json", false, "print the summary as JSON")
	t.waitsForSpace(cmd)
	return t.connects(cmd)
}

func restore(ctx context.Context, t *cli, c *client.Client, at *backup.Place, o backup.RestoreOptions) error {
	nodes, err := c.Nodes(ctx)
	if err != nil {
		return err
	}
	cfg := t.backupConfig()
	at, err = cfg.Select(ctx, at, nodes.Cluster, o)
	if errors.Is(err, backup.ErrAmbiguous) {
		return exitcode.Hint(err, "name the file of the backup that you want, instead of the directory")
	}
	if err != nil {
		return err
	}
	r, path, done, err := at.Open(ctx)
	if err != nil {
		return err
	}
	defer done()
	sum, err := cfg.Restore(ctx, r, c, o)
	if err != nil {
		return restoreHint(err, path, o)
	}
	return printRestored(t.Terminal, sum, fmt.Sprintf("%s of %s", path, r.Manifest.Began.Format("2006-01-02 15:04 MST")), c.User())
}

// printRestored prints what was restored. It warns if the restored users may lock out the current user.
func printRestored(t *terminal.Terminal, sum *backup.Restored, from, user string) error {
	text := fmt.Sprintf("restored %s in %.1f s from %s\n", contents(sum.Buckets, sum.Pairs, sum.Bytes, sum.Users), sum.Seconds, from)
	if len(sum.UsersKept) > 0 {
		text += fmt.Sprintf("existing users keep their secrets and roles: %s\n", strings.Join(sum.UsersKept, ", "))
	}
	if sum.Expired > 0 {
		text += fmt.Sprintf("%s since the backup was made\n", terminal.Count(sum.Expired, "pair has expired", "pairs have expired"))
	}
	err := t.Result(sum, "%s", text)
	if sum.Users > 0 && user != "" && !t.AsJSON {
		t.Err.Printf("the users were restored: if your own, %q, is not among them, the cluster refuses you from now on\n", user)
	}
	if sum.Missing > 0 {
		err = errors.Join(err, fmt.Errorf("%s missing, because the backup is damaged", terminal.Count(sum.Missing, "pair is", "pairs are")))
	}
	return err
}

// restoreHint says what to do after a restore from path has failed. To continue, the user must name
// that file, because the directory may get a backup of the half-restored cluster meanwhile.
func restoreHint(err error, path string, o backup.RestoreOptions) error {
	resume := "run the command again with --existing and " + path + " as PLACE to continue"
	switch {
	case errors.Is(err, backup.ErrDamaged):
		return exitcode.Hint(err, "restore an older backup that 'manykv backup --verify-only' finds intact, or what can be read of this one, with --existing --skip-damaged")
	case errors.Is(err, kv.ErrTooLarge):
		return exitcode.Hint(err, "restart the nodes with higher limits, such as max_value_bytes, then "+resume)
	case errors.Is(err, backup.ErrHalfRestored):
		return exitcode.Hint(err, resume)
	case !errors.Is(err, backup.ErrBucketsExist):
		return err
	case o.Existing:
		return exitcode.Hint(err, "use --bucket NAME --as OTHER to restore a bucket under an unused name")
	case o.Bucket != "":
		return exitcode.Hint(err, "use --as NAME to restore it under another name, or --existing to overwrite pairs in the existing bucket")
	default:
		return exitcode.Hint(err, "use --bucket NAME to restore a single bucket, or --existing to overwrite existing pairs")
	}
}
