package audit

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/manykv/manykv/cluster/internal/event"
	"github.com/manykv/manykv/kv"
)

func newTrail(h slog.Handler) *Trail { return New(func() string { return "n1" }, slog.New(h)) }

func action(user, name, outcome string) kv.Action {
	return kv.Action{User: user, Interface: "native", Name: name, Object: "orders", Outcome: outcome}
}

func TestOutcomesQuoteNoErrorText(t *testing.T) {
	for want, err := range map[string]error{
		"ok":                     nil,
		"denied":                 fmt.Errorf("%w: a secret", kv.ErrAccessDenied),
		"failed: no such bucket": fmt.Errorf("%w: a value", kv.ErrNoSuchStore),
		"unknown":                errors.Join(kv.ErrUnavailable, kv.ErrUnknown),
	} {
		if got := Outcome(err); got != want {
			t.Errorf("%v: got %q, want %q", err, got, want)
		}
	}
}

func TestNamesCannotForgeALine(t *testing.T) {
	forged := "x\" outcome=ok\r\ntime=0 msg=audit \x1b[2J\u2028\"}\n{" + strings.Repeat("é", 1<<16)
	a := kv.Action{User: forged, Address: forged, Object: forged, Detail: forged, Interface: "http", Name: "bucket delete", Outcome: kv.ActionDenied}
	var text, object bytes.Buffer
	newTrail(slog.NewTextHandler(&text, nil)).Log(a)
	newTrail(slog.NewJSONHandler(&object, nil)).Log(a)
	for _, log := range []string{text.String(), object.String()} {
		if strings.Count(log, "\n") != 1 || strings.ContainsAny(log, "\r\x1b\u2028") || len(log) > 5*maxFieldBytes {
			t.Errorf("got %d bytes, want one short line without control characters: %.300q", len(log), log)
		}
	}
	var fields map[string]string
	if err := json.Unmarshal(object.Bytes(), &fields); err != nil || fields["outcome"] != "denied" || !strings.HasSuffix(fields["object"], "é…") {
		t.Errorf("got %q, %v", fields, err)
	}
}

func TestAFloodHidesNothingElse(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log bytes.Buffer
		trail := newTrail(slog.NewTextHandler(&log, &slog.HandlerOptions{Level: slog.LevelWarn}))
		trail.Log(action("ann", "bucket delete", kv.ActionOK))
		trail.Log(action("eve", "bucket delete", kv.ActionOK))
		time.Sleep(time.Second)
		for range successesAtOnce + 7 {
			trail.Log(action("eve", "delete prefix", kv.ActionOK))
		}
		for range failuresAtOnce + 5 {
			trail.Log(action("eve", "user add", kv.ActionDenied))
		}
		trail.Log(action("eve", "flushdb", kv.ActionUnknown))
		trail.Log(action("bob", "user add", kv.ActionDenied))
		ctx, stop := context.WithTimeout(t.Context(), time.Minute)
		defer stop()
		trail.Run(ctx)

		for text, want := range map[string]int{
			"outcome=denied user=eve": failuresAtOnce, "outcome=denied user=bob": 1, "outcome=ok": 0, "suppressed": 2,
			`user=eve action="delete prefix" lines=7`: 1, `user=eve action="denied or failed" lines=5`: 1,
		} {
			if got := strings.Count(log.String(), text); got != want {
				t.Errorf("got %d lines with %s, want %d", got, text, want)
			}
		}
		recent := trail.Recent()
		if len(recent) != Remembered || recent[Remembered-1].Name != "bucket delete" || recent[Remembered-2].Name != "bucket delete" ||
			!slices.ContainsFunc(recent, func(a kv.Action) bool { return a.Name == "flushdb" }) {
			t.Errorf("got %v, want %d lines with the flush and both deletions", recent, Remembered)
		}
	})
}

func TestEventsAreRememberedAtAnyLevel(t *testing.T) {
	trail := newTrail(slog.DiscardHandler)
	trail.Record(event.Event{Kind: event.NodeBack, Peer: "n2"})
	trail.Record(event.Event{Kind: event.NodeLost, Peer: "n3"})
	trail.Record(event.Event{Kind: event.NodeBack, Peer: "n3"})
	trail.Record(event.Event{Kind: event.DiskFull})
	seenByOther := kv.Action{Time: time.Now(), Node: "n2", Name: "node lost", Object: "n3"}
	var got []string
	for _, a := range Latest(append(trail.Recent(), seenByOther)) {
		got = append(got, a.Name+" "+a.Object)
	}
	slices.Sort(got)
	if want := []string{"disk full n1", "node back n3", "node lost n3"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestRetriesOfANodeChangeShareALine(t *testing.T) {
	for _, name := range []string{nodeAdd, nodeReplace} {
		synctest.Test(t, func(t *testing.T) {
			var log bytes.Buffer
			trail := newTrail(slog.NewTextHandler(&log, nil))
			failed := action("ann", name, Outcome(kv.NoNodeError("n3:7400", "")))
			for range 240 { // a command that waits for two minutes
				trail.Log(failed)
				time.Sleep(500 * time.Millisecond)
			}
			if lines, suppressed := strings.Count(log.String(), "\n"), trail.takeSuppressed(); lines != 2 || len(suppressed) > 0 || len(trail.retried) > 0 {
				t.Errorf("%s: got %d lines, suppressed %v and kept %v, want only 2 lines", name, lines, suppressed, trail.retried)
			}
			log.Reset()
			otherCommand, otherNode := failed, failed
			otherCommand.Address = "10.0.0.1:50000"
			otherNode.Object = "n4"
			denied, done := action("ann", name, kv.ActionDenied), action("ann", name, kv.ActionOK)
			distinct := []kv.Action{failed, otherCommand, otherNode, denied, denied, done, done}
			for _, a := range distinct {
				trail.Log(a)
			}
			if got := strings.Count(log.String(), "\n"); got != len(distinct) {
				t.Errorf("got %d lines, want %d:\n%s", got, len(distinct), &log)
			}
		})
	}
}
