package main

import (
	"os"
	"strings"
	"testing"

	"github.com/manykv/manykv/internal/exitcode"
)

// testWatchEvents watches a bucket during writes, and resumes where that watch ended.
func testWatchEvents(t *testing.T, s *site) {
	s.must("", "set", "news", "before", "1", "--create")
	w := s.background("watch", "news", "--present")
	w.says(`{"event":"reset","token":"`)
	w.says(`{"event":"set","key":"before","value":"1"`)
	w.says(`{"event":"ready","token":"`)
	s.must("", "set", "news", "a", "2", "--ttl", "1h")
	w.says(`{"event":"set","key":"a","value":"2"`)
	s.must("", "delete", "news", "a")
	w.says(`{"event":"delete","key":"a","token":"`)
	if code := w.ends(os.Interrupt); code != 0 {
		t.Errorf("interrupted, a watch ends with code %d, want 0", code)
	}
	all, _ := w.out.read()
	_, token, _ := strings.Cut(all[strings.LastIndex(all, `{"event"`):], `"token":"`)
	token, _, _ = strings.Cut(token, `"`)
	s.must("", "set", "news", "while nobody watched", "3")
	w = s.background("watch", "news", "--from", token)
	w.says(`{"event":"set","key":"while nobody watched","value":"3"`)
	w.ends(os.Interrupt)
	if r := s.exec("", "watch", "news", "--from", "x"); r.code != exitcode.Failed || !strings.Contains(r.stderr, "token") ||
		strings.Contains(r.stderr, "continue with") {
		t.Errorf("a token that is none: %+v", r)
	}
	w = s.background("watch", "news", "--progress")
	w.says(`{"event":"progress","token":"`)
	s.must("", "set", "news", "after it has begun", "4")
	w.says(`{"event":"set","key":"after it has begun"`)
	w.ends(os.Interrupt)
	w = s.background("watch", "news", "--from", token, "--present")
	w.says(`{"event":"set","key":"while nobody watched","value":"3"`)
	if all, _ := w.out.read(); strings.Contains(all, "reset") || strings.Contains(all, "progress") {
		t.Errorf("with a token and --present, got other events than changes: %s", all)
	}
	s.must("", "bucket", "delete", "news", "--yes")
	w.says("hint: the bucket was deleted")
	if code := w.wait(); code != exitcode.Failed {
		t.Errorf("the watch of a deleted bucket ends with code %d, want %d", code, exitcode.Failed)
	}
}
