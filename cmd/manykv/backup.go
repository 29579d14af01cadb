package main

import (
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/cmd/internal/backup"
	"github.com/manykv/manykv/cmd/internal/exitcode"
	"github.com/manykv/manykv/cmd/internal/terminal"
	"github.com/manykv/manykv/internal/config"
)

const placesHelp = `

PLACE is one of:

  FILE                     a file
  DIR/                     a directory; each backup is named by its time in UTC
  s3://BUCKET/NAME         an object in S3 or an S3-compatible server
  s3://BUCKET/DIR/         the same, named by its time in UTC

For S3, set AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY and AWS_REGION, or use the files in
~/.aws, as the AWS tools do, or the role of a pod in EKS. For an S3-compatible server, set
AWS_ENDPOINT_URL to its address.`

const backupHelp = `Back up the whole cluster while it is in use: buckets, key-value pairs with their expiry
times, and users. The backup contains every write that was acknowledged before it began.
Each shard is a consistent snapshot, but the snapshots are taken at different moments.` + placesHelp + `

A backup gets its name only when it is complete, and an existing one is never overwritten.
It is compressed and has checksums. It is not encrypted: anyone who can read the backup can
read all values.

The cluster needs a majority of its nodes. If it has users, you need the role admin for all
buckets. Nodes keep serving clients during a backup; --rate limits the load on them.

--keep deletes only this cluster's backups. A cluster that was created again is another
cluster, even with the same name and certificates.

--verify reads the backup back when it is complete. --verify-only makes no backup: it checks
the one in PLACE, or the newest in a directory, and needs no cluster.` + exitsHelp

// backupOptions are the flags of backup.
type backupOptions struct {
	rate               int64
	keep               int
	verify, verifyOnly bool
}

func (o *backupOptions) check(at *backup.Place) error {
	switch {
	case o.rate < backup.LeastRate:
		return exitcode.Usagef("--rate %d, want %d MiB or more: nodes do not keep old data for slower readers", o.rate, backup.LeastRate>>20)
	case o.keep < 0:
		return exitcode.Usagef("--keep %d, want 1 or more", o.keep)
	case o.keep > 0 && !at.IsDir():
		return exitcode.Usagef("--keep is for a directory: end PLACE with '/'")
	case o.keep > 0 && o.verifyOnly:
		return exitcode.Usagef("--keep cannot be used with --verify-only, which makes no backup")
	}
	return nil
}

func backupCommand(t *cli) *cobra.Command {
	var o backupOptions
	cmd := &cobra.Command{
		Use:   "backup PLACE",
		Short: "Back up the whole cluster to a file, a directory or S3",
		Long:  backupHelp,
		RunE: func(cmd *cobra.Command, args []string) error {
			if !cmd.Flags().Changed("rate") {
				o.rate = backup.DefaultRate
			}
			at, err := backup.OpenPlace(cmd.Context(), args[0])
			if err == nil {
				err = o.check(at)
			}
			if err != nil {
				return exitcode.Usage(err)
			}
			if !o.verifyOnly {
				return t.connect(cmd.Context(), func(c *client.Client) error { return makeBackup(cmd.Context(), t, c, at, &o) })
			}
			sum := backupSummary{Verified: true}
			sum.Manifest, sum.Path, err = verifyBackup(cmd.Context(), t, at)
			switch {
			case sum.Manifest == nil:
				return err
			case err != nil:
				return fmt.Errorf("%s: %w", sum.Path, err)
			}
			return printBackup(t.Terminal, &sum, "verified")
		},
	}
	f := cmd.Flags()
	f.Var(&config.Flag{Setting: "rate_bytes", To: &o.rate}, "rate", "read at most this `size` per second, such as 100MiB (default 32MiB)")
	f.IntVar(&o.keep, "keep", 0, "afterwards, delete all but the newest `n` backups of this cluster in the directory (default: keep all)")
	f.BoolVar(&o.verify, "verify", false, "read the backup back and compare checksums")
	f.BoolVar(&o.verifyOnly, "verify-only", false, "make no backup; only check the one in PLACE")
	f.BoolVar(&t.AsJSON, "json", false, "print the summary as JSON")
	return t.connects(cmd)
}

func (t *cli) backupConfig() backup.Config {
	return backup.Config{Program: version(), Timeout: t.conn.timeout, SpaceWait: t.spaceWait, Note: t.note, Watch: t.watch}
}

// backupSummary is a backup as JSON.
type backupSummary struct {
	Path     string           `json:"path"`
	Pairs    int64            `json:"pairs"`
	Bytes    int64            `json:"bytes"` // total size of keys and values
	Verified bool             `json:"verified"`
	Removed  []string         `json:"removed,omitempty"` // older backups
	Manifest *backup.Manifest `json:"manifest"`
}

func makeBackup(ctx context.Context, t *cli, c *client.Client, at *backup.Place, o *backupOptions) (err error) {
	cfg := t.backupConfig()
	cfg.Rate = int(o.rate)
	var sum backupSummary
	sum.Path, err = at.Write(ctx, func(to io.Writer) (err error) {
		sum.Manifest, err = cfg.Make(ctx, c, to)
		return err
	})
	if err != nil {
		return fmt.Errorf("no backup was made: %w", err)
	}
	if o.verify {
		written, err := backup.OpenPlace(ctx, sum.Path)
		if err == nil {
			_, _, err = verifyBackup(ctx, t, written)
		}
		if err != nil {
			err = fmt.Errorf("%s was written, but could not be read back: %w", sum.Path, err)
			if errors.Is(err, backup.ErrDamaged) {
				err = exitcode.Hint(err, "delete it and make another, and check the disk and memory of this machine")
			}
			return err
		}
		sum.Verified = true
	}
	if o.keep > 0 {
		if sum.Removed, err = cfg.Prune(ctx, at, sum.Manifest.Cluster, o.keep, sum.Path); err != nil {
			return fmt.Errorf("%s is complete, but older backups were not deleted: %w", sum.Path, err)
		}
	}
	did := "backed up"
	if sum.Verified {
		did += " and verified"
	}
	return printBackup(t.Terminal, &sum, did)
}

// verifyBackup checks the backup in a place, or the newest in a directory. The manifest is nil if it cannot be read.
func verifyBackup(ctx context.Context, t *cli, at *backup.Place) (_ *backup.Manifest, path string, err error) {
	r, path, done, err := at.Open(ctx)
	if err != nil {
		return nil, path, err
	}
	defer done()
	return &r.Manifest, path, t.backupConfig().Verify(ctx, r)
}

func printBackup(t *terminal.Terminal, sum *backupSummary, did string) error {
	sum.Pairs, sum.Bytes = sum.Manifest.Pairs()
	for i := range sum.Manifest.Users { // the output may end up in logs
		sum.Manifest.Users[i].Digest = nil
	}
	text := fmt.Sprintf("%s %s: %s\n", did, contents(len(sum.Manifest.Buckets), sum.Pairs, sum.Bytes, len(sum.Manifest.Users)), sum.Path)
	for _, path := range sum.Removed {
		text += fmt.Sprintf("deleted the older backup %s\n", path)
	}
	return t.Result(sum, "%s", text)
}

// contents describes what a backup holds.
func contents(buckets int, pairs, bytes int64, users int) string {
	return fmt.Sprintf("%s, %s, %.1f MB and %s", terminal.Count(buckets, "bucket", "buckets"),
		terminal.Count(pairs, "pair", "pairs"), float64(bytes)/1e6, terminal.Count(users, "user", "users"))
}
