package main

import (
	"fmt"
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/kv"
)

// shows waits until a page has status 200 and contains all texts. Status, console and readiness wait only a second
// or two for each node, so on a busy machine a single look may show a healthy node as down.
func shows(t *testing.T, c *http.Client, url string, texts ...string) {
	t.Helper()
	testkit.Eventually(t, func() string {
		code, page, err := get(c, url)
		if err != nil {
			return err.Error()
		}
		missing := slices.DeleteFunc(slices.Clone(texts), func(text string) bool { return strings.Contains(page, text) })
		if code != http.StatusOK || len(missing) > 0 {
			return fmt.Sprintf("%s has status %d and lacks %q:\n%s", url, code, missing, page)
		}
		return ""
	})
}

// runUntil repeats a command until done accepts its result.
func (s *site) runUntil(done func(result) bool, args ...string) (r result) {
	s.t.Helper()
	testkit.Eventually(s.t, func() string {
		r = s.run("", args...)
		if !done(r) {
			return fmt.Sprintf("%v: got %+v", args, r)
		}
		return ""
	})
	return r
}

func succeeded(r result) bool { return r.code == 0 }

func printed(r result) bool { return r.stdout != "" }

// runOrConfirm runs a command. If the leader changed while "bucket create" ran, it repeats that with --if-missing, as a user
// would.
func runOrConfirm(args []string, run func(args []string) result) result {
	r := run(args)
	if len(args) > 1 && args[0] == "bucket" && args[1] == "create" && strings.Contains(r.stderr, kv.ErrUnknown.Error()) {
		return run(append(slices.Clone(args), "--if-missing"))
	}
	return r
}

// firstAddr returns the address of the first node that 'up' started.
func (s *site) firstAddr() string {
	s.t.Helper()
	cfg, err := client.LoadConfig(filepath.Join(s.dir, defaultDir, clientFile))
	if err != nil {
		s.t.Fatal(err)
	}
	return cfg.Addrs[0]
}
