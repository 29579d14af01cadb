package main

import (
	"context"
	"errors"
	"fmt"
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

One instance of the guest receives the changes one after the other, each with the bucket.
It receives each change of a key at least once, in order, including its own writes.
Writes of a key that are applied together are one change, with the last value.

If the guest fails, the command exits and prints a token. Pass it to --from to continue
without missing a change.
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
		if !guest.Watches() {
			return fmt.Errorf("%w: the guest exports no wasi:keyvalue/watcher", kv.ErrInvalid)
		}
		in, err := guest.Instantiate(ctx, process)
		if err != nil {
			return err
		}
		defer func() { err = errors.Join(err, in.Close(context.WithoutCancel(ctx))) }()
		b, err := t.client.Load().Bucket(ctx, names[w.id])
		if err != nil {
			return err
		}
		return ownExit(watchChanges(ctx, b, w.watch, func(e *client.Event) error { return in.Tell(ctx, w.id, &e.Event) }))
	})
}
