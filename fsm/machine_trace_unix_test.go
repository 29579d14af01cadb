//go:build unix

package fsm

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/manykv/manykv/internal/testkit"
)

func TestTheTraceNeedsNoSystemCallsAndSurvivesFaults(t *testing.T) {
	cfg := &Config{Dir: t.TempDir(), FS: vfs.Default}
	path := filepath.Join(cfg.Dir, traceFile)
	testkit.Must(t, os.WriteFile(path, nil, 0o600))
	var trace applyTrace
	trace.open(cfg)
	defer trace.close(cfg)
	testkit.Must(t, trace.file.Close()) // so that only the mapping can reach the file

	trace.write(1, []byte("123456789"))
	got, err := os.ReadFile(path)
	testkit.Must(t, err)
	if len(got) != traceBytes || string(got[traceSlotBytes:2*traceSlotBytes]) != "123456789" {
		t.Errorf("got %.27q, want the second slot filled", got)
	}

	testkit.Must(t, os.Truncate(path, 0))
	trace.write(1, []byte("123456789")) // raises SIGBUS, as a failing disk would
}
