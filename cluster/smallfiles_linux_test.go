package cluster

import (
	"errors"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/manykv/manykv/cluster/internal/datadir"
	"github.com/manykv/manykv/coordinator"
	"github.com/manykv/manykv/internal/testkit"
)

// takeAllSpace appends to a file until its disk has no free block.
func takeAllSpace(t *testing.T, file string) {
	t.Helper()
	f, err := os.OpenFile(file, os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
	testkit.Must(t, err)
	defer f.Close()
	for block := make([]byte, 1<<20); err == nil; {
		_, err = f.Write(block)
	}
	if !errors.Is(err, syscall.ENOSPC) {
		t.Fatal(err)
	}
}

func TestSmallFilesUseTheReserve(t *testing.T) {
	t.Parallel()
	for name, write := range map[string]func(n *Node) error{
		"processes.json": func(n *Node) error {
			n.processes.Accept("n9@0000000000000009", datadir.Lineage{{Number: 1, ID: 1}})
			return n.processes.Save()
		},
		"identity.json":          func(n *Node) error { return n.dir.NoteUsers() },
		"applied":                func(n *Node) error { return errors.Join(n.progress.NoteEntry(900, 1, 1), n.progress.NoteUsers(1)) },
		"the store's last bytes": func(n *Node) error { return n.store.Close() },
		"votes.db":               func(n *Node) error { return n.votes.Shard(9).Set(datadir.KeySnapshot, make([]byte, 60<<10)) },
		"the journal's next file": func(n *Node) error {
			var entries []*raft.Log
			for i := range uint64(4) {
				entries = append(entries, &raft.Log{Index: 1 + i, Term: 1, Data: make([]byte, 600<<10)})
			}
			return n.logs.Shard(9).StoreLogs(entries)
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := smallDisks(t, smallDisk)
			c.Configs[0].BootstrapExpect = 2 // so that it writes nothing by itself
			c.Start(0)
			n := c.Nodes[0]
			c.awaitDisk(0, "a reserve", func(s coordinator.DiskStatus) bool { return s.Reserve > 0 })
			takeAllSpace(t, filepath.Join(filepath.Dir(c.Configs[0].DataDir), "other"))
			c.awaitDisk(0, "nothing free", func(s coordinator.DiskStatus) bool { return s.Free == 0 })
			testkit.Must(t, errors.Join(write(n), n.Err()))
		})
	}
}

// A flush has used the reserve and the last free block, and the process has died before it could remove the table.
func TestANodeStartsBesideAnUnfinishedTable(t *testing.T) {
	t.Parallel()
	c := smallDisks(t, smallDisk)
	c.Configs[0].BootstrapExpect = 1
	c.startAll()
	f := &filler{t: t, bucket: bucket(t, c.Client(c.ClientConfig()), "b")}
	testkit.Must(t, f.write())
	c.StopAll()
	testkit.Must(t, os.Remove(filepath.Join(c.Configs[0].DataDir, datadir.ReserveFile)))
	takeAllSpace(t, filepath.Join(c.Configs[0].DataDir, datadir.StoreDir, "009999.sst"))
	c.startAll()
	f.verify()
}
