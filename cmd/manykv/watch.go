package main

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/spf13/cobra"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/internal/exitcode"
	"github.com/manykv/manykv/internal/records"
	"github.com/manykv/manykv/kv"
)

const watchHelp = `Print the changes of a bucket as they happen, one line of JSON each, until Ctrl-C:

  {"event":"set","key":"a","value":"1","version":71,"token":"AQ…"}
  {"event":"delete","key":"a","token":"AQ…"}     deleted, or expired
  {"event":"reset","token":"AQ…"}                changes were missed; all existing pairs follow
  {"event":"ready","token":"AQ…"}                end of the existing pairs
  {"event":"progress","token":"AQ…"}             no change, but a newer token

Binary values and hashes have the same form as in the output of get-many. Each change
of a key is printed at least once, in order; changes of different keys may be reordered.
Writes of a key that are applied together are one change, with the last value.
--from TOKEN continues after the line with that token, even among the existing pairs. The nodes
keep only recent changes: after a long pause, a watch starts with "reset". It also gets one
when the bucket is replaced.

A token also grows old while only other keys change. --progress prints "progress" once the watch
has begun, and about every 5 s while the nodes answer without changes. Without that flag, only
the last line can be "progress": after Ctrl-C or SIGTERM, if your last token is outdated.

--present starts with the existing pairs. Together with --from, it only matters while TOKEN is
empty, so that a program can start and resume with the same command.` + exitsHelp

func watchCommand(t *cli) *cobra.Command {
	var o client.WatchOptions
	cmd := &cobra.Command{
		Use:   "watch BUCKET",
		Short: "Print the changes of a bucket as they happen",
		Long:  watchHelp,
		RunE: t.inBucket(func(ctx context.Context, b *client.Bucket, _ []string) error {
			known := o.From // the newest token that the reader has
			token, err := watchChanges(ctx, b, o, func(e *client.Event) error {
				line := lineOfEvent(e)
				known = line.Token
				return t.Out.JSON(line)
			})
			if err != nil || known == "" || token == known {
				return err
			}
			return t.Out.JSON(eventLine{Event: kv.EventProgress.String(), Token: token})
		}),
	}
	watchFlags(cmd, &o, "continue after this `token`, printed by an earlier watch; if empty, start from now")
	cmd.Flags().BoolVar(&o.Progress, "progress", false, "also print when the watch has begun, and newer tokens while nothing changes")
	return t.connects(cmd)
}

// watchFlags adds the flags that select what to watch.
func watchFlags(cmd *cobra.Command, o *client.WatchOptions, from string) {
	cmd.Flags().StringVar(&o.Prefix, "prefix", "", "only keys that begin with `text`")
	cmd.Flags().StringVar(&o.From, "from", "", from)
	cmd.Flags().BoolVar(&o.Present, "present", false, "start with the existing pairs, unless --from has a token")
}

// eventLine is an event in the output.
type eventLine struct {
	Event string  `json:"event"`
	Key   *string `json:"key,omitempty"`
	records.Content
	Version uint64  `json:"version,omitempty"`
	TTL     float64 `json:"ttl,omitempty"` // seconds
	Token   string  `json:"token,omitempty"`
}

// watchChanges calls handle for each change until Ctrl-C, and returns the token from which to continue, if there is
// one. Its errors say how to continue.
func watchChanges(ctx context.Context, b *client.Bucket, o client.WatchOptions, handle func(*client.Event) error) (token string, _ error) {
	var last client.Event // only the last token is needed, so it is encoded at the end
	wantsProgress := o.Progress
	o.Progress = true // keeps that token current
	for e, err := range b.Watch(ctx, o) {
		if err == nil {
			if e.Kind != kv.EventProgress || wantsProgress {
				err = handle(&e)
			}
			if err == nil {
				last = e
				continue
			}
		} else if errors.Is(err, kv.ErrNoSuchStore) {
			return "", exitcode.Hint(err, "the bucket was deleted or renamed while it was watched")
		} else if o.From != "" && errors.Is(err, kv.ErrInvalid) {
			return "", exitcode.Hint(err, "without --from, a watch starts from now, or with --present at the existing pairs")
		}
		token = cmp.Or(e.TokenBefore(), last.Token(), o.From)
		_, hinted := errors.AsType[exitcode.Hinted](err)
		switch {
		case ctx.Err() != nil: // Ctrl-C
			return token, nil
		case token == "" || hinted:
			return token, err
		default:
			return token, exitcode.Hint(err, continueHint(token))
		}
	}
	return "", nil // not reached: a watch ends with an error
}

func continueHint(token string) string { return "continue with --from " + token }

func lineOfEvent(e *client.Event) eventLine {
	line := eventLine{Event: e.Kind.String(), Token: e.Token()}
	switch e.Kind {
	case kv.EventSet:
		line.Key, line.Content = &e.Key, records.Encode(e.Key, &e.Item).Content
		line.Version, line.TTL = e.Version, e.TTL.Round(time.Millisecond).Seconds()
	case kv.EventDelete:
		line.Key = &e.Key
	}
	return line
}
