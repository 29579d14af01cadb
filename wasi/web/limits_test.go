package web

import (
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestALimitDoesNotFloodTheLog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log strings.Builder
		l := limitLog{logger: slog.New(slog.NewTextHandler(&log, nil)), limits: make(map[string]limitCount)}
		for range 100 {
			l.reached("one", "One")
			l.reached("fixed", "")
		}
		time.Sleep(limitLogInterval)
		l.reached("one", "One")
		want := []string{"limit=one setting=One total=1", "limit=fixed total=1", "limit=one setting=One total=101"}
		got := strings.Split(strings.TrimSpace(log.String()), "\n")
		for i, line := range got {
			if len(got) != len(want) || !strings.HasSuffix(line, want[i]) {
				t.Fatalf("got %q, want %q", got, want)
			}
		}
	})
}

func TestOtherMessagesDoNotDisplaceErrors(t *testing.T) {
	var log strings.Builder
	m := &messages{logger: slog.New(slog.NewTextHandler(&log, nil))}
	for range 2 * maxLines {
		m.add(slog.LevelInfo, "", "progress")
	}
	m.add(slog.LevelError, "", "the real problem")
	if !strings.Contains(log.String(), "the real problem") {
		t.Error("the error was omitted")
	}
}
