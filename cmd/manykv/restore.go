package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/cmd/internal/backup"
	"github.com/manykv/manykv/internal/exitcode"
	"github.com/manykv/manykv/internal/terminal"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

const restoreHelp = `Restore a backup into a cluster of any size that has no buckets, or a single bucket into a
cluster that is in use.` + placesHelp + `

If PLACE is a directory, the newest backup is restored, but backups that a new cluster made of
itself while it was empty are skipped. If the choice is unclear, because several clusters have
backups there or the newest has no pairs to restore, the command lists the candidates and
fails. Then name a file.

If 'manykv backup --follow' has written to the directory, --at restores any moment that
'manykv backup --list' shows, and the default is the latest. 'manykv history' helps to find
the moment before a mistake.

  manykv restore backups/ --at '10m ago' --bucket orders --as orders-before

If some shards failed before others, the latest moment is that of the first failure.
--latest-per-shard restores each shard as far as the backup goes, and prints how far that is.

Without --bucket, everything is restored: all buckets, then the users with their secrets.
Existing users stay unchanged. A cluster that has users may have revoked the others, so with
--existing, or from its own backup, it gets them only if you pass --add-users.

With --bucket, only this bucket is restored. --as gives it another name, for example to
compare yesterday's state with today's:

  manykv restore backups/ --bucket files --as files-yesterday

--replace restores it beside the existing bucket, and then switches to it. Readers see the old
contents or the new, and a failed restore changes nothing.
` + replacedWritesHelp + `

  manykv restore backups/ --bucket prices --at '10m ago' --replace --keep-as prices-bad

A missing bucket gets its name only when it is complete; the command names any exceptions.

Pairs that have expired since the backup was made are not restored, and --existing deletes
their keys.

Besides --replace, only --existing changes existing buckets. Use it to continue after an
interrupted restore: it writes all pairs again, and keeps other pairs in existing buckets.
From a continuous backup, it also repeats the deletions up to the moment.

A damaged backup fails the restore. With --skip-damaged, only the damaged parts are skipped.` + exitsHelp

func restoreCommand(t *cli) *cobra.Command {
	var o backup.RestoreOptions
	var replace replaceFlags
	var moment momentFlag
	var keyFiles []string
	cmd := &cobra.Command{
		Use:   "restore PLACE",
		Short: "Restore a backup or a moment, or one bucket of it",
		Long:  restoreHelp,
		RunE: func(cmd *cobra.Command, args []string) error {
			ctx := cmd.Context()
			o.Replace, o.ReplaceOptions = replace.replace, replace.ReplaceOptions
			if err := cmp.Or(replace.check(), checkRestoreFlags(o)); err != nil {
				return err
			}
			if o.LatestPerShard && !moment.time.IsZero() {
				return exitcode.Usagef("--latest-per-shard cannot be used with a time in --at")
			}
			moment.warn(t)
			t.printsCommands()
			continuous := cmd.Flags().Changed("at") || o.LatestPerShard
			at, err := t.openPlace(ctx, args[0], continuous, keyFiles)
			if err != nil {
				return err
			}
			defer at.Close()
			return keyHint(t.connect(ctx, func(c *client.Client) error {
				if !continuous {
					return restore(ctx, t, c, at, o)
				}
				a, err := at.Archive(ctx)
				if errors.Is(err, backup.ErrNone) {
					return exitcode.Hint(err, "to restore a single backup, omit --at and --latest-per-shard")
				}
				if err != nil {
					return err
				}
				return restoreMoment(ctx, t, c, a, moment.time, o)
			}))
		},
	}
	f := cmd.Flags()
	f.Var(&parsed{kind: "time", set: moment.set}, "at", "restore this moment of a continuous backup, such as 2026-12-28T09:41:00Z, '10m ago' or latest")
	f.BoolVar(&o.LatestPerShard, "latest-per-shard", false,
		"restore the latest state of each shard in a continuous backup, instead of one moment")
	f.StringVar(&o.Bucket, "bucket", "", "restore only this `bucket`")
	f.StringVar(&o.As, "as", "", "restore the bucket under another `name`")
	f.BoolVar(&o.Existing, "existing", false, "also write into existing buckets, and overwrite pairs with the same keys")
	f.BoolVar(&o.AddUsers, "add-users", false, "restore missing users even if the cluster may have removed them on purpose")
	f.BoolVar(&o.SkipDamaged, "skip-damaged", false, "restore what can be read of a damaged backup; exit code 1 if pairs are missing")
	replace.add(cmd)
	identityFlag(f, &keyFiles)
	f.BoolVar(&t.AsJSON, "json", false, "print the summary as JSON")
	t.waitsForSpace(cmd)
	return t.connects(cmd)
}

func checkRestoreFlags(o backup.RestoreOptions) error {
	switch {
	case o.As != "" && o.Bucket == "":
		return exitcode.Usagef("--as needs --bucket: it is the new name of that bucket")
	case o.AddUsers && o.Bucket != "":
		return exitcode.Usagef("--add-users cannot be used with --bucket, which restores no users")
	case o.Replace && o.Bucket == "":
		return exitcode.Usagef("--replace needs --bucket, because it replaces one bucket at a time")
	case o.Replace && o.Existing:
		return exitcode.Usagef("use either --replace, which discards the bucket's pairs, or --existing, which adds to them")
	case o.Replace && o.SkipDamaged:
		return exitcode.Usagef("--replace cannot be used with --skip-damaged: restore with --as, check the result, and run 'manykv bucket replace'")
	}
	return nil
}

// restore restores a backup, or the latest moment in a directory.
func restore(ctx context.Context, t *cli, c *client.Client, at *backup.Place, o backup.RestoreOptions) error {
	nodes, err := c.Nodes(ctx)
	if err != nil {
		return err
	}
	cfg := t.backupConfig()
	archive, file, err := cfg.SelectLatest(ctx, at, nodes.Cluster, o)
	switch {
	case errors.Is(err, backup.ErrAmbiguous):
		return exitcode.Hint(err, "name the file of the backup that you want, instead of the directory, or a moment of a continuous backup with --at")
	case err != nil:
		return err
	case archive != nil:
		return restoreMoment(ctx, t, c, archive, time.Time{}, o)
	}
	release := cfg.Hold(ctx, file)
	defer release()
	r, path, done, err := file.Open(ctx)
	if err != nil {
		return err
	}
	defer done()
	sum, err := cfg.Restore(ctx, r, c, o)
	if errors.Is(err, backup.ErrDamaged) {
		flags := "--existing --skip-damaged"
		if o.Replace {
			flags = "--as NAME --skip-damaged instead of --replace"
		}
		return exitcode.Hint(err, "restore an older backup that 'manykv backup --verify-only' finds intact, or what can be read of this one, with "+flags)
	}
	if err != nil {
		// The user must name the file, because the directory may get a backup of the half-restored cluster meanwhile.
		return restoreHint(err, path+" as PLACE", o)
	}
	text := fmt.Sprintf("restored %s in %.1f s from %s of %s\n", contents(sum.Buckets, sum.Pairs, sum.Bytes, sum.Users),
		sum.Seconds, path, r.Manifest.Began.Format("2006-01-02 15:04 MST"))
	return printRestored(t.Terminal, sum, text, c.User())
}

// restoreMoment restores a moment of an archive; the zero time selects the latest.
func restoreMoment(ctx context.Context, t *cli, c *client.Client, a *backup.Archive, moment time.Time, o backup.RestoreOptions) error {
	if o.SkipDamaged {
		return exitcode.Usagef("--skip-damaged is for a single backup: name a file, such as the newest large one that ends in .base")
	}
	sum, err := t.backupConfig().RestoreAt(ctx, a, moment, c, o)
	switch {
	case errors.Is(err, backup.ErrNoMoment):
		return exitcode.Hint(err, "'manykv backup --list' shows which moments can be restored")
	case errors.Is(err, backup.ErrNoBucket):
		return exitcode.Hint(err, "'manykv history' shows when a bucket was deleted; restore an earlier moment with --at")
	case errors.Is(err, backup.ErrDamaged):
		return exitcode.Hint(err, "choose a moment before that file was written, or after a later full backup; first delete any buckets that this restore has created")
	case err != nil && o.LatestPerShard:
		return restoreHint(err, "--latest-per-shard", o)
	case err != nil && sum != nil:
		return restoreHint(err, "--at "+backup.MomentOf(sum.At).String(), o)
	case err != nil:
		return restoreHint(err, "the same moment", o)
	}
	return printRestored(t.Terminal, sum, describeMoment(sum, o), c.User())
}

// describeMoment returns the first lines of the summary of a restore from an archive.
func describeMoment(sum *backup.Restored, o backup.RestoreOptions) string {
	pairs := terminal.Count(sum.Pairs, "pair", "pairs")
	if sum.Uncounted {
		pairs = "all pairs"
	}
	var text strings.Builder
	fmt.Fprintf(&text, "restored %s, %s and %s in %.1f s from a full backup, and %s up to %s\n",
		terminal.Count(sum.Buckets, "bucket", "buckets"), pairs, terminal.Count(sum.Users, "user", "users"),
		sum.Seconds, terminal.Count(sum.Changes, "change", "changes"), backup.MomentOf(sum.At))
	if o.Existing && !sum.Uncounted {
		text.WriteString("the number of pairs includes those that existing buckets have kept\n")
	}
	for _, r := range sum.Shards {
		part := fmt.Sprintf("shard %d", r.Shard)
		if r.Shard == sharding.Meta {
			part = "buckets and users"
		}
		fmt.Fprintf(&text, "  %s: complete up to %s\n", part, backup.MomentOf(r.Until))
	}
	return text.String()
}

// printRestored prints a summary that begins with text. It warns if the restored users may lock out
// the current user.
func printRestored(t *terminal.Terminal, sum *backup.Restored, text, user string) error {
	if len(sum.UsersKept) > 0 {
		text += fmt.Sprintf("existing users keep their secrets and roles: %s\n", strings.Join(sum.UsersKept, ", "))
	}
	if len(sum.UsersOmitted) > 0 {
		text += fmt.Sprintf("not restored without --add-users, because they may have been revoked: %s\n", strings.Join(sum.UsersOmitted, ", "))
	}
	if sum.MoreExpired {
		text += "at least "
	}
	if sum.Expired > 0 || sum.MoreExpired {
		text += fmt.Sprintf("%s since the backup was made\n", terminal.Count(sum.Expired, "pair has expired", "pairs have expired"))
	}
	err := t.Result(sum, "%s", text)
	if sum.Replaced != nil && !t.AsJSON {
		sum.Replaced.Print(t.Out)
	}
	if sum.Users > 0 && user != "" && !t.AsJSON {
		t.Err.Printf("the users were restored: if your own, %q, is not among them, the cluster refuses you from now on\n", user)
	}
	if sum.Missing > 0 {
		err = errors.Join(err, fmt.Errorf("%s missing, because the backup is damaged", terminal.Count(sum.Missing, "pair is", "pairs are")))
	}
	return err
}

// restoreHint says what to do after a restore has failed. source is how the user selects the same data again.
func restoreHint(err error, source string, o backup.RestoreOptions) error {
	resume := "run the command again with --existing and " + source + " to continue"
	switch {
	case errors.As(err, new(exitcode.Hinted)): // it says what became of a load
		return err
	case errors.Is(err, kv.ErrTooLarge):
		if !errors.Is(err, backup.ErrHalfRestored) {
			resume = "run the command again"
		}
		return exitcode.Hint(err, "restart the nodes with a higher max_key_bytes or max_value_bytes, then "+resume)
	case errors.Is(err, backup.ErrHalfRestored):
		return exitcode.Hint(err, resume)
	case !errors.Is(err, backup.ErrBucketsExist):
		return err
	case o.Existing:
		return exitcode.Hint(err, "use --bucket NAME --as OTHER to restore a bucket under an unused name")
	case o.Bucket != "":
		return exitcode.Hint(err, "use --as NAME to restore it under another name, --replace to replace the existing bucket, or --existing to overwrite pairs in it")
	default:
		return exitcode.Hint(err, "use --bucket NAME to restore a single bucket, or --existing to overwrite existing pairs")
	}
}
