package nodesim

import (
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"
)

func TestABadSectorIsInOneFile(t *testing.T) {
	Run(t, Config{Nodes: 1, Stopped: true}, func(_ *testing.T, c *Cluster) {
		disk := c.Node("n1").Disk
		table := filepath.Join(disk.Dir(), "store", "000006.sst")
		c.Must(os.MkdirAll(filepath.Dir(table), 0o700))
		c.Must(os.WriteFile(table, []byte("x"), 0o600))
		disk.FailSector(Tables, rand.New(rand.NewPCG(1, 0)))
		c.Must(disk.moveToCopy())

		m := mount{disk, new(process)}
		for name, want := range map[string]bool{"store/000006.sst": true, "store/stage/2/000006.sst": false} {
			if err := m.BeforeRead(filepath.Join(disk.Dir(), name), 0, 1); (err != nil) != want {
				c.Fatalf("reading %s: got the error %v, want an error: %v", name, err, want)
			}
		}
	})
}
