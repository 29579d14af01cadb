package main

// What import, export, copy and backup share.

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/cmd/internal/transfer"
	"github.com/manykv/manykv/internal/config"
	"github.com/manykv/manykv/internal/exitcode"
)

// defaultSpaceWait outlasts a compaction, and the minute that nodes need to free the space of deleted data.
const defaultSpaceWait = 2 * time.Minute

// waitsForSpace adds the flag --space-wait to a command that writes many pairs.
func (t *cli) waitsForSpace(cmd *cobra.Command) {
	t.spaceWait = defaultSpaceWait
	parse := func(text string) (time.Duration, error) {
		d, err := config.Duration(text)
		if err == nil && d < 0 {
			err = errors.New("want 0 or more")
		}
		return d, err
	}
	usage := fmt.Sprintf("how long to wait for room if the cluster's disks are full; 0 fails at once (default %.0fm)", defaultSpaceWait.Minutes())
	cmd.Flags().Var(&parsed{kind: "duration", set: parseTo(&t.spaceWait, parse)}, "space-wait", usage)
}

// transferConfig returns the options for transfers.
func (t *cli) transferConfig() transfer.Config {
	return transfer.Config{
		Limits: t.limits, Timeout: t.conn.timeout, SpaceWait: t.spaceWait,
		Watch: t.watch, Measure: t.Attended, Note: t.note,
	}
}

// target is bucket for bulk writes. With --create, it first calls checkInput,
// which may be nil, so that no bucket is created for invalid input. The bucket is pinned, so that
// the batches cannot be divided between old and new contents.
func (t *cli) target(ctx context.Context, name string, checkInput func() error, use func(*client.Bucket) error) error {
	return t.connect(ctx, func(c *client.Client) error {
		t.warnForgotten(ctx, c, name) // first, because checkInput may wait for standard input
		if t.create && checkInput != nil {
			if err := checkInput(); err != nil {
				return err
			}
		}
		b, err := openBucket(ctx, c, name, t.create, t.created)
		if err != nil {
			return err
		}
		return use(b.Pinned())
	})
}

// note prints a message of a transfer or a backup.
func (t *cli) note(text string) { t.Err.Printf("%s\n", text) }

// watch shows the progress of a transfer until stop is called.
func (t *cli) watch(progress func() transfer.Progress) (stop func()) {
	return t.ProgressBar(func() (done, total int64, text string) {
		now := progress()
		return now.Done, now.Total, now.Text
	})
}

// hintStopped adds a hint to the error of a transfer that can continue.
func hintStopped(err error, hint string) error {
	if _, stopped := errors.AsType[transfer.Stopped](err); stopped {
		return exitcode.Hint(err, hint)
	}
	return err
}
