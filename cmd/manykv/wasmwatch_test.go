package main

import (
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/manykv/manykv/internal/exitcode"
	"github.com/manykv/manykv/internal/testkit"
)

// watcherThat returns a core module whose on-set and on-delete run four bytes of code. Its function 0 is proc_exit.
func watcherThat(code string) string {
	return preamble +
		"\x01\x1b\x04\x60\x01\x7f\x00\x60\x04\x7f\x7f\x7f\x7f\x01\x7f\x60\x05\x7f\x7f\x7f\x7f\x7f\x00\x60\x03\x7f\x7f\x7f\x00" + // types
		"\x02\x24\x01\x16wasi_snapshot_preview1\x09proc_exit\x00\x00" + "\x03\x04\x03\x01\x02\x03" + "\x05\x03\x01\x00\x01" +
		"\x07\x74\x04\x0ccabi_realloc\x00\x01\x06memory\x02\x00" +
		"\x29wasi:keyvalue/watcher@0.2.0-draft2#on-set\x00\x02\x2cwasi:keyvalue/watcher@0.2.0-draft2#on-delete\x00\x03" +
		"\x0a\x14\x03\x04\x00\x41\x10\x0b" + "\x06\x00" + code + "\x0b" + "\x06\x00" + code + "\x0b"
}

// testFailingWatchers checks that the token of a guest that fails at its first change does not skip that change.
func testFailingWatchers(t *testing.T, s *site) {
	for bucket, c := range map[string]struct {
		code string
		exit int
	}{
		"trapping": {"\x00\x01\x01\x01", exitcode.Failed},
		"exiting":  {"\x41\x02\x10\x00", 2}, // as after a panic in Go
	} {
		s.must("", "bucket", "create", bucket)
		w := s.background("wasm", "watch", guestFile(t, watcherThat(c.code)), "--bucket-map", "="+bucket)
		testkit.Await(t, "the guest to fail", func() bool {
			s.must("", "set", bucket, "first", "1") // repeated, because the watch may not have begun
			select {
			case <-w.exited:
				return true
			case <-time.After(100 * time.Millisecond):
				return false
			}
		})
		code := w.wait()
		output, _ := w.out.read()
		hint := regexp.MustCompile(`hint: continue with --from (\S+)`).FindStringSubmatch(output)
		if code != c.exit || hint == nil {
			t.Fatalf("%s: got exit code %d and %q, want %d and a token", bucket, code, output, c.exit)
		}
		w = s.background("watch", bucket, "--from", hint[1])
		w.says(`{"event":"set","key":"first"`)
		w.ends(os.Interrupt)
		s.must("", "bucket", "delete", bucket, "--yes")
	}
	testResetStopsWatcher(t, s)
}

// testResetStopsWatcher checks that a guest does not continue after a replacement.
func testResetStopsWatcher(t *testing.T, s *site) {
	s.must("", "set", "reloaded", "gone", "1", "--create")
	s.must("", "set", "reloaded-next", "new", "1", "--create")
	watch := func(code string, flags ...string) []string {
		return append([]string{"wasm", "watch", guestFile(t, watcherThat(code)), "--bucket-map", "=reloaded"}, flags...)
	}
	const trap, nothing = "\x00\x01\x01\x01", "\x01\x01\x01\x01"
	r := s.exec("", watch(trap, "--present")...) // the guest gets past the initial reset, and fails at the pair
	hint := regexp.MustCompile(`hint: continue with --from (\S+)`).FindStringSubmatch(r.stderr)
	if hint == nil {
		t.Fatalf("got %+v, want a token among the existing pairs", r)
	}
	s.must("", "bucket", "replace", "reloaded", "--with", "reloaded-next")
	r = s.exec("", watch(nothing, "--present", "--from", hint[1])...)
	if r.code != exitcode.Failed || !strings.Contains(r.stderr, "which keys are gone") || strings.Contains(r.stderr, "continue with") {
		t.Errorf("after a replacement: got %+v, want a failure without a token", r)
	}
	s.must("", "bucket", "delete", "reloaded", "--yes")
}
