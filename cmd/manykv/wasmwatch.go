package main

import (
	"context"
	"errors"
	"maps"
	"slices"

	"github.com/spf13/cobra"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/internal/exitcode"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/wasi"
)

const wasmWatchHelp = `Call a WebAssembly guest for each change of a bucket, until Ctrl-C. The guest must export
wasi:keyvalue/watcher: the command calls its functions on-set and on-delete.

  manykv wasm watch index.wasm --bucket-map =files

The guest receives the changes one after the other, each with the bucket.
It receives each change of a key at least once, in order, including its own writes.
Writes of a key that are applied together are one change, with the last value.

A guest that drops its handles keeps one instance. One that leaves them to a garbage collector,
as JavaScript does, gets a new instance at least every 25,000 changes, and loses its variables.

If the guest fails or exits, or after Ctrl-C, the command prints a token. Pass it to --from to
continue without missing a change.

The command fails if the bucket is replaced, or if the nodes no longer have the changes that it
needs, because the guest cannot be told which keys are gone. Discard what the guest has derived
from the bucket, and start again with --present and without --from.
` + guestHelp + exitsHelp

// wasmWatch calls a guest for each change of a bucket.
type wasmWatch struct {
	guest
	id    string
	watch client.WatchOptions
}

func wasmWatchCommand(t *cli) *cobra.Command {
	var w wasmWatch
	cmd := &cobra.Command{
		Use:   "watch GUEST.wasm",
		Short: "Call a guest for each change of a bucket",
		Long:  wasmWatchHelp,
		RunE: func(cmd *cobra.Command, args []string) error {
			return w.run(cmd.Context(), t, args[0], cmd.Flags().Changed("watch"))
		},
	}
	cmd.Flags().StringVar(&w.id, "watch", "", "`ID` of the bucket to watch, from --bucket-map (default: the only one)")
	watchFlags(cmd, &w.watch, "continue after this `token`; if empty, start from now")
	return w.flags(t, cmd, 1024)
}

func (w *wasmWatch) run(ctx context.Context, t *cli, file string, chosen bool) error {
	names, err := w.names()
	if err != nil {
		return err
	}
	if only := slices.Collect(maps.Keys(names)); len(only) == 1 && !chosen {
		w.id = only[0]
	}
	switch _, ok := names[w.id]; {
	case w.inMemory:
		return exitcode.Usagef("--memory cannot be used here: nothing else changes such a bucket")
	case !ok:
		return exitcode.Usagef("--watch %q: no --bucket-map has this ID", w.id)
	}
	return w.start(ctx, ctx, t, file, nil, func(guest *wasi.Guest, process wasi.Process) (err error) {
		watcher, err := guest.NewWatcher(ctx, process)
		if err != nil {
			return err
		}
		defer func() { err = errors.Join(err, watcher.Close(context.WithoutCancel(ctx))) }()
		b, err := t.client.Load().Bucket(ctx, names[w.id])
		if err != nil {
			return err
		}
		token, err := watchChanges(ctx, b, w.watch, func(e *client.Event) error {
			err := watcher.Tell(ctx, w.id, &e.Event)
			if err != nil && e.Kind == kv.EventReset { // every token would lead to this reset again
				return exitcode.Hint(err, "discard what the guest has derived from the bucket, and start again with --present and without --from")
			}
			return err
		})
		if err == nil && token != "" {
			t.Err.Printf("hint: %s\n", continueHint(token))
		}
		_, exited := errors.AsType[*wasi.ExitError](err)
		if hinted, ok := errors.AsType[exitcode.Hinted](err); ok && exited { // ownExit keeps only the code
			t.Err.Printf("manykv: %v\nhint: %s\n", err, hinted.Hint)
		}
		return ownExit(err)
	})
}
