package main

import (
	"context"
	"errors"
	"fmt"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/cmd/internal/loads"
	"github.com/manykv/manykv/cmd/internal/transfer"
	"github.com/manykv/manykv/coordinator/reload"
	"github.com/manykv/manykv/internal/exitcode"
	"github.com/manykv/manykv/kv"
)

// replace imports into a load, and publishes it if it is complete. The state file stays until then, so that an import
// that is killed at any point can be resumed.
func (r *importRun) replace(ctx context.Context, c *client.Client) error {
	state := transfer.StateFile{Name: r.options.resume, Replaces: r.bucket}
	unlock, err := state.Lock()
	if err != nil {
		return err
	}
	defer unlock()
	state, err = state.SavedLoad()
	if err != nil {
		return err
	}
	target, err := c.Bucket(ctx, r.bucket)
	switch {
	case errors.Is(err, kv.ErrNoSuchStore) && r.cli.create:
		r.cli.warnForgotten(ctx, c, r.bucket)
	case err != nil:
		return err
	case transfer.BucketID(target) == state.BucketID:
		return r.confirmPublished(ctx, c, target.Pinned(), state)
	}
	load, err := r.openLoad(ctx, c, state)
	if err != nil {
		return err
	}
	if err := r.options.checkHashTags(load.Bucket); err != nil { // it was begun without the flag
		return load.Suspend(err, state.Name)
	}
	state.Bucket, state.BucketID = load.Bucket.Name(), transfer.BucketID(load.Bucket)
	incomplete, err := r.fill(ctx, load.Bucket.Pinned(), state)
	switch {
	case err != nil && state.Exists():
		return load.Suspend(err, state.Name)
	case err != nil:
		return load.Discard(ctx, err)
	case incomplete != nil: // resuming would not write the skipped or differing pairs again
		return errors.Join(load.Discard(ctx, incomplete), state.Remove(), r.printJSON())
	}
	return r.publish(ctx, load, state)
}

// openLoad returns the load in a state file, or begins one.
func (r *importRun) openLoad(ctx context.Context, c *client.Client, state transfer.StateFile) (*loads.Load, error) {
	plan := loads.Plan{Target: r.bucket, Replace: true, ReplaceOptions: r.options.ReplaceOptions, Note: r.cli.note}
	if state.Bucket != "" {
		b, err := c.Bucket(ctx, state.Bucket)
		if errors.Is(err, kv.ErrNoSuchStore) {
			return nil, exitcode.Hint(fmt.Errorf("the load to resume is gone: %w", err), "remove the state file "+state.Name+" to start over")
		}
		if err != nil {
			return nil, err
		}
		return loads.Resume(ctx, c, plan, b)
	}
	if r.checkInput != nil { // it also finds the options that the input needs
		if err := r.checkInput(); err != nil {
			return nil, fmt.Errorf("bucket %q is unchanged: %w", r.bucket, err)
		}
	}
	plan.Contents = r.cli.created
	return loads.Begin(ctx, c, plan)
}

func (r *importRun) publish(ctx context.Context, load *loads.Load, state transfer.StateFile) error {
	load.Unterminated = r.unterminated
	sum, err := load.Publish(ctx)
	switch {
	case errors.Is(err, reload.ErrTooFew):
		return errors.Join(err, state.Remove())
	case errors.Is(err, kv.ErrUnknown) && state.Exists():
		return exitcode.Hint(err, "run the same command again: it replaces the bucket unless that has happened already")
	case err != nil && state.Exists():
		return load.Suspend(err, state.Name)
	case err != nil:
		return err
	}
	r.summary["replace"] = sum
	r.printResults()
	if !r.cli.AsJSON {
		sum.Print(r.cli.Out)
	}
	return errors.Join(r.printJSON(), state.Remove())
}

// confirmPublished ends an import that was interrupted after its switch had begun. Loading again would overwrite the
// contents that --keep-as has kept. It still reads the source, because success would be wrong for a newer one.
func (r *importRun) confirmPublished(ctx context.Context, c *client.Client, target *client.Bucket, state transfer.StateFile) error {
	state.Published = true
	if _, err := r.load(r.options.config(r.cli, r.cli.client.Load()), target, state); err != nil {
		return fmt.Errorf("an earlier run has already replaced bucket %q: %w", r.bucket, err)
	}
	err := r.cli.Result(map[string]bool{"already_replaced": true}, "an earlier run has already replaced bucket %q with this source\n", r.bucket)
	return errors.Join(err, state.Remove())
}
