package transfer

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/manykv/manykv/cmd/internal/transfer/transfertest"
	"github.com/manykv/manykv/internal/testkit"
)

// inCluster is a bucket that has the same ID and order in every cluster, as after a recovery.
type inCluster struct {
	*transfertest.Memory
	cluster uint64
}

func (b inCluster) ID() (cluster, bucket uint64) { return b.cluster, 1 }

func TestAnExportResumesOnlyInItsCluster(t *testing.T) {
	m, file := transfertest.New(transfertest.Keys(2*fewPairs)...), filepath.Join(t.TempDir(), "file")
	whole := exported(t, m)
	part, err := beginPart(file, origin{Bucket: BucketID(inCluster{m, 1})})
	testkit.Must(t, err)
	_, err = part.WriteString(whole[:len(whole)-1])
	testkit.Must(t, err)
	testkit.Must(t, part.Close())

	_, err = Config{}.ExportFile(t.Context(), inCluster{m, 2}, transfertest.HashOf, file, true)
	if !strings.Contains(fmt.Sprint(err), "another cluster") {
		t.Errorf("got %v, want a refusal of the other cluster", err)
	}

	_, err = Config{}.ExportFile(t.Context(), inCluster{m, 1}, transfertest.HashOf, file, true)
	testkit.Must(t, err)
	if got, err := os.ReadFile(file); err != nil || string(got) != whole {
		t.Errorf("got %d bytes, %v, want %d", len(got), err, len(whole))
	}
}
