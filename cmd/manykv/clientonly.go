package main

import (
	"fmt"

	"github.com/spf13/cobra"
)

const clientOnlyHelp = `manykv is a replicated, sharded key-value store that reads and writes many keys in one
call.

On Windows, this program is a client: it has no commands that run nodes or read their
data. Run the nodes on Linux or macOS, in a container or in WSL. To connect to them, copy
the client.toml, certificate, key and ca.crt that 'manykv cert client' created there, and
save them as a context:

  manykv context add prod C:\certs\client.toml --use
  manykv set files readme.txt "hello" --create` + rootExitsHelp

// clientOnly replaces the commands that run nodes or read their data with an explanation, and omits them from
// help texts.
func clientOnly(root *cobra.Command) {
	root.Long = clientOnlyHelp
	for _, path := range [][]string{{"up"}, {"fault"}, {"server"}, {"recover"}, {"debug", "log"}} {
		cmd, _, err := root.Find(path)
		if err != nil {
			panic(err) // a renamed command
		}
		cmd.Hidden = true
		cmd.DisableFlagParsing = true
		cmd.Args = cobra.ArbitraryArgs
		cmd.RunE = func(cmd *cobra.Command, _ []string) error {
			return fmt.Errorf("'%s' is not available on Windows: run nodes on Linux or macOS, in a container or in WSL, and use this program as their client", cmd.CommandPath())
		}
	}
}
