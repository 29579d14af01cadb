package main

import (
	"time"

	"github.com/spf13/cobra"

	"github.com/manykv/manykv/cmd/internal/backup"
	"github.com/manykv/manykv/internal/records"
	"github.com/manykv/manykv/kv"
)

const historyHelp = `Print the changes of a key in a continuous backup, from old to new, as lines of JSON. It helps
to find the moment before a mistake, for 'manykv restore --at'. It needs no cluster.

  {"at":"2026-12-28T09:41:07.251Z","event":"set","value":"paid"}
  {"at":"2026-12-28T09:44:30.018Z","event":"delete"}

Without KEY, it counts the changes of the whole bucket in each second:

  {"at":"2026-12-28T09:44:30.004Z","event":"writes","sets":120000}

Other events are "bucket-created", "bucket-replaced", "bucket-deleted" and "gap". In a gap,
changes may be missing. The history covers all contents that have had the bucket's name, so the
writes of a load appear before its "bucket-replaced".

PLACE is the directory of 'manykv backup --follow'. The command reads all changes since the last
full backup before --since, so it is quicker for a recent time.` + exitsHelp

func historyCommand(t *cli) *cobra.Command {
	var since momentFlag
	var keyFiles []string
	cmd := &cobra.Command{
		Use:   "history PLACE BUCKET [KEY]",
		Short: "Print when a key or a bucket changed, from a continuous backup",
		Long:  historyHelp,
		RunE: func(cmd *cobra.Command, args []string) error {
			since.warn(t)
			at, err := t.openPlace(cmd.Context(), args[0], true, keyFiles)
			if err != nil {
				return err
			}
			defer at.Close()
			a, err := at.Archive(cmd.Context())
			if err != nil {
				return err
			}
			var key *string
			if len(args) > 2 {
				key = &args[2]
			}
			return keyHint(a.History(cmd.Context(), args[1], key, since.time, func(e backup.Event) error { return t.Out.JSON(lineOfHistory(&e)) }))
		},
	}
	cmd.Flags().Var(&parsed{kind: "time", set: since.set}, "since", "begin at this moment, such as 2026-12-28T09:41:00Z or '1h ago' (default: the earliest)")
	identityFlag(cmd.Flags(), &keyFiles)
	return cmd
}

// historyLine is an event in the output.
type historyLine struct {
	At    time.Time `json:"at"`
	Event string    `json:"event"`
	records.Content
	Expires time.Time `json:"expires,omitzero"`
	Sets    int       `json:"sets,omitempty"`
	Deletes int       `json:"deletes,omitempty"`
	Until   time.Time `json:"until,omitzero"`
}

func lineOfHistory(e *backup.Event) historyLine {
	line := historyLine{At: e.At, Event: e.Kind, Expires: e.Expires, Sets: e.Sets, Deletes: e.Deletes, Until: e.Until}
	if e.Kind == backup.EventSet {
		line.Content = records.Encode("", &kv.Item{Value: e.Value, Type: e.Type}).Content
	}
	return line
}
