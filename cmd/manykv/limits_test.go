package main

import (
	"fmt"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/manykv/manykv/internal/exitcode"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/kv"
)

// TestCommandsFollowTheClustersLimits moves the longest possible key through all transfers, and
// then into a cluster with the default limits.
func TestCommandsFollowTheClustersLimits(t *testing.T) {
	testkit.Slow(t)
	if testing.Short() {
		t.Skip("starts real processes")
	}
	t.Parallel()
	s := &site{t: t, dir: t.TempDir(), apart: true, env: []string{"MANYKV_MAX_KEY_BYTES=64KiB"}}
	lower := &site{t: t, dir: t.TempDir(), apart: true}
	for _, s := range []*site{s, lower} {
		s.background("up", "--nodes", "1", "--port", strconv.Itoa(takePorts(t, 1))).says("The cluster is ready.")
	}
	key := strings.Repeat("k", kv.MaxKeyBytes)
	line := fmt.Sprintf(`{"key":%q,"value":%q}`+"\n", key, strings.Repeat("v", kv.MaxCommandBytes)) // in pieces
	exported, saved := filepath.Join(s.dir, "a.ndjson"), filepath.Join(s.dir, "a.backup")
	s.must(line, "set-many", "a", "--create", "--ttl", "1h")
	s.must("", "export", "a", exported)
	s.must("", "import", "imported", exported, "--create", "--verify")
	s.must("", "copy", "imported", "copied", "--create")
	s.must("", "backup", saved)
	s.must("", "restore", saved, "--bucket", "copied", "--as", "restored", "--through")
	if got := s.must(key, "get-many", "restored", "-"); got != line {
		t.Errorf("got %d bytes, want the pair, which has %d", len(got), len(line))
	}

	for command, want := range map[string]int{"status": 0, "node list": 0, "count a": kv.MaxKeyBytes} {
		p, _, _ := newProgram("")
		code := p.run(t.Context(), append(strings.Fields(command), "--config", filepath.Join(s.dir, defaultDir, clientFile)))
		if code != 0 || p.limits.KeyBytes != want {
			t.Errorf("%s exits with %d and has learnt the limit %d, want 0 and %d", command, code, p.limits.KeyBytes, want)
		}
	}

	const refusal = "at most 4096 are allowed by the setting max_key_bytes"
	lower.run("", "restore", saved).mustFail(t, exitcode.Failed, refusal)
	lower.run("", "import", "a", exported, "--create").mustFail(t, exitcode.Failed, refusal)
	lower.expect(0, "", "bucket", "list")
	config := filepath.Join(lower.dir, defaultDir, clientFile)
	s.run("", "copy", "a", "a", "--create", "--to-config", config).mustFail(t, exitcode.Failed, refusal)
	refused := lower.run("a\nb\nc\nd\ne\nf\n"+key, "delete-many", "a", "-")
	refused.mustFail(t, exitcode.Failed, "key 7 of 7")
	refused.mustFail(t, exitcode.Failed, "0 applied, 7 not applied")
}
