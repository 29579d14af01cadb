package fsm

import (
	"math/rand/v2"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
)

// Pebble writes a new manifest after each start. The power fails just after it has created the marker
// for it, and the disk keeps any of the names that were not synced.
func TestAPowerCutWhileTheManifestIsReplaced(t *testing.T) {
	fs := vfs.NewCrashableMem()
	s := openOn(t, fs)
	mustApply(t, leading(t, s, 1), set(2, 1, "k", "v"))
	closeStore(t, s)
	var cuts []*vfs.MemFS
	var marked atomic.Bool
	s = openOn(t, errorfs.Wrap(fs, errorfs.InjectorFunc(func(op errorfs.Op) error {
		if marked.Swap(op.Kind == errorfs.OpCreate && strings.Contains(op.Path, "marker.manifest")) {
			for seed := range uint64(20) {
				cuts = append(cuts, fs.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: 50, RNG: rand.New(rand.NewPCG(seed, 0))}))
			}
		}
		return nil
	})))
	mustApply(t, dataOf(t, s, 1), set(3, 1, "other", "v"))
	closeStore(t, s)
	if len(cuts) == 0 {
		t.Fatal("the manifest was not replaced")
	}
	for _, cut := range cuts {
		s := openOn(t, cut)
		if got := look(t, dataOf(t, s, 1), 1, "k"); got[0] != "v@2" {
			t.Errorf("read %s, want v@2", got[0])
		}
		closeStore(t, s)
	}
}
