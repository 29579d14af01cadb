package main

import (
	"encoding/json"
	"fmt"
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/cmd/internal/status"
	"github.com/manykv/manykv/kv"
)

// until calls check until it succeeds. Status, console and readiness wait only a second or two for each node, so
// on a busy machine a single look may show a healthy node as down.
func until(t *testing.T, check func() error) {
	t.Helper()
	deadline := time.Now().Add(patience)
	for err := check(); err != nil; err = check() {
		if time.Now().After(deadline) {
			t.Fatalf("after %v: %v", patience, err)
		}
		<-time.After(20 * time.Millisecond) // real processes need polling
	}
}

// shows waits until a page has status 200 and contains all texts.
func shows(t *testing.T, c *http.Client, url string, texts ...string) {
	t.Helper()
	until(t, func() error {
		code, page, err := get(c, url)
		if err != nil {
			return err
		}
		missing := slices.DeleteFunc(slices.Clone(texts), func(text string) bool { return strings.Contains(page, text) })
		if code != http.StatusOK || len(missing) > 0 {
			return fmt.Errorf("%s has status %d and lacks %q:\n%s", url, code, missing, page)
		}
		return nil
	})
}

// runUntil repeats a command until done accepts its result.
func (s *site) runUntil(done func(result) bool, args ...string) (r result) {
	s.t.Helper()
	until(s.t, func() error {
		if r = s.run("", args...); !done(r) {
			return fmt.Errorf("%v: got %+v", args, r)
		}
		return nil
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

// awaitFormat waits until a new cluster has the format version that the Redis port needs. The upgrade may still be in
// progress when the cluster is ready, and take longer than the port waits.
func (s *site) awaitFormat() {
	s.t.Helper()
	s.runUntil(func(r result) bool {
		var v status.View
		return json.Unmarshal([]byte(r.stdout), &v) == nil && v.ClusterVersion >= kv.ChangesVersion
	}, "status", "--json")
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
