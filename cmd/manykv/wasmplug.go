package main

import (
	"fmt"
	"os"

	"github.com/spf13/cobra"

	"github.com/manykv/manykv/internal/exitcode"
	"github.com/manykv/manykv/internal/terminal"
	"github.com/manykv/manykv/wasi"
)

const wasmPlugHelp = `Compose a component that imports wasi:keyvalue with the adapter, which turns its calls into
requests to a cluster's HTTP API. The result runs in other hosts, such as wasmtime, Spin,
wasmCloud and Node.js:

  manykv wasm plug guest.wasm -o app.wasm
  wasmtime serve -S cli --env MANYKV_URL=http://127.0.0.1:9400 --env MANYKV_BUCKETS==files app.wasm

Use it also for guests that 'manykv wasm serve' and 'run' refuse, such as composed components
and those for WASI 0.3. The command chooses the adapter that fits the guest's WIT, and needs
no cluster. It replaces FILE, but never the guest.

The host must allow HTTP requests to the nodes, and set these environment variables:

  MANYKV_URL      addresses of the HTTP API, separated by commas
  MANYKV_BUCKETS  ID=BUCKET pairs, separated by commas; by default, IDs are bucket names
  MANYKV_TOKEN    secret of a user, if the cluster has users

The guest can read them, so only its user's role confines it.

Exit codes: 0 success; 1 failure; 2 usage error.`

func wasmPlugCommand(t *terminal.Terminal) *cobra.Command {
	var output string
	cmd := &cobra.Command{
		Use:   "plug GUEST.wasm",
		Short: "Add the adapter to a component, so that it runs in other hosts",
		Long:  wasmPlugHelp,
		RunE: func(_ *cobra.Command, args []string) error {
			if err := plugGuest(args[0], output); err != nil {
				return err
			}
			t.Err.Printf("wrote %s; its host must set MANYKV_URL and allow HTTP requests to it\n", output)
			return nil
		},
	}
	cmd.Flags().StringVarP(&output, "out", "o", "", "`FILE` to write the composed component to (required)")
	return cmd
}

func plugGuest(file, output string) error {
	if output == "" {
		return exitcode.Usagef("-o FILE is missing")
	}
	source, err := os.Stat(file)
	if err != nil {
		return err
	}
	if target, err := os.Stat(output); err == nil && os.SameFile(source, target) {
		return exitcode.Usagef("-o %q is the guest itself, want another file", output)
	}
	guest, err := readLimited(file, maxGuestBytes)
	if err != nil {
		return err
	}
	plugged, err := wasi.Plug(guest)
	if err != nil {
		return fmt.Errorf("%s: %w", file, err)
	}
	return os.WriteFile(output, plugged, 0o666)
}
