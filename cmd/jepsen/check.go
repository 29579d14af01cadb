//go:build linux

package main

import (
	"errors"
	"fmt"
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/manykv/manykv/jepsen/check"
)

func checkCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "check DIR",
		Short: "Check the history of a run again",
		Long: `Check the history of the task registers in a run's folder again: each key's operations
must be linearizable, and each value must have a single version.`,
		Args: cobra.ExactArgs(1),
		RunE: func(_ *cobra.Command, args []string) error {
			operations, err := check.ReadHistory(filepath.Join(args[0], check.HistoryFile))
			if err != nil {
				return err
			}
			v := check.Linearizable(operations)
			if err := errors.Join(v.Err(), check.Versions(operations)); err != nil {
				fmt.Println("FAIL:", err)
				return errVerdict
			}
			fmt.Printf("PASS: %d operations on %d keys are linearizable, checked in %v\n", v.Operations, v.Keys, v.Took)
			return nil
		},
	}
}
