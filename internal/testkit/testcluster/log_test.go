package testcluster

import (
	"fmt"
	"strings"
	"testing"
)

func TestALogKeepsItsNewestLines(t *testing.T) {
	log := &Log{name: "n1"}
	line := "first " + strings.Repeat("x", 1000) + "\n"
	for range 3 * maxLogBytes / len(line) {
		fmt.Fprint(log, line)
	}
	fmt.Fprintln(log, "last")
	text := log.String()
	if len(text) > maxLogBytes || !strings.HasPrefix(text, line) || !strings.HasSuffix(text, "last\n") {
		t.Errorf("got %d bytes from %.10q, want at most %d in whole lines, up to the last one", len(text), text, maxLogBytes)
	}
}

func TestNoiseDoesNotHideTheCause(t *testing.T) {
	log := &Log{name: "n1"}
	logger := NewLogger(log)
	logger.Warn("the cause")
	for range 2 * maxShownLines {
		logger.Debug("a repetition")
	}
	logger.Info(EndOfTest)
	for range 2 * maxShownLines {
		logger.Warn("a peer has closed")
	}
	got := log.Excerpt()
	if !strings.HasPrefix(got, "n1 time=") || !strings.Contains(got, "the cause") || strings.Count(got, "\n") != maxShownDebugLines+2 {
		t.Errorf("got\n%s\nwant the cause, %d debug lines and the end of the test", got, maxShownDebugLines)
	}
	if found := log.Lines("a repetition"); len(found) > 0 {
		t.Errorf("got the debug lines %q, want none", found)
	}
}
