package nodesim

import (
	"bytes"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/manykv/manykv/internal/testkit"
)

func TestAcknowledgedWritesSurvivePowerCuts(t *testing.T) {
	testkit.Slow(t)
	Run(t, Config{}, func(_ *testing.T, c *Cluster) {
		const stall = 3 * time.Second
		w, rng := c.StartWorkload(1), rand.New(rand.NewPCG(1, 0))
		w.UseTTLs(rand.New(rand.NewPCG(1, 1)))
		cutAll := func() {
			for _, n := range c.Nodes() {
				n.CutPower(rng)
			}
			time.Sleep(time.Second)
			for _, n := range c.Nodes() {
				n.Start()
			}
			w.AwaitServing()
		}
		for _, files := range []Files{Journal, Tables} { // during a commit, and during a snapshot's flush
			for _, n := range c.Nodes() {
				n.Disk.StallSyncs(files, stall+time.Millisecond)
			}
			go w.FillJournals() // the power cut may defeat it
			time.Sleep(stall)
			cutAll()
		}
		c.Must(w.FillJournals())
		time.Sleep(stall)
		cutAll() // after a truncation
		c.AwaitConverged()
		w.Finish()
	})
}

func TestAKeptLogSurvivesAPowerCut(t *testing.T) {
	testkit.Slow(t)
	inAbsence(t, Config{}, func(c *Cluster, a absence) {
		a.miss(12)
		for _, n := range c.Nodes()[:2] {
			n.CutPower(rand.New(rand.NewPCG(1, 0)))
			n.Start()
		}
		if snapshots := a.finish(); snapshots > 0 {
			c.Fatalf("got %d snapshots, want none", snapshots)
		}
	})
}

func TestUnsyncedWritesSurviveAKillButNotAPowerCut(t *testing.T) {
	Run(t, Config{Nodes: 1, Stopped: true}, func(_ *testing.T, c *Cluster) {
		const part = 64 * sectorBytes
		n := c.Node("n1")
		m := mount{n.Disk, new(process)}
		path := func(name string) string { return filepath.Join(n.Disk.Dir(), name) }
		c.Must(os.MkdirAll(n.Disk.Dir(), 0o700))
		synced, unsynced := bytes.Repeat([]byte("s"), 2*part), bytes.Repeat([]byte("u"), 2*part)
		for seed := range uint64(8) {
			f, err := os.Create(path("new"))
			c.Must(err)
			write := func(b []byte, offset int64) {
				m.BeforeWrite(f.Name(), offset, len(b))
				_, err := f.WriteAt(b, offset)
				c.Must(err)
			}
			write(synced, 0)
			c.Must(m.SyncFile(f.Name(), f.Sync))
			write(unsynced, part)
			write(unsynced, part)
			c.Must(f.Close())
			c.Must(os.Rename(path("new"), path("renamed")))
			c.Must(n.Disk.moveToCopy())
			if got, _ := os.ReadFile(path("renamed")); !bytes.HasSuffix(got, unsynced) {
				c.Fatalf("a kill has lost data")
			}
			n.CutPower(rand.New(rand.NewPCG(seed, 0)))
			got, err := os.ReadFile(path("renamed"))
			c.Must(err)
			if !bytes.HasPrefix(got, synced[:part]) || bytes.Contains(got[:2*part], []byte{0}) || bytes.Contains(got, unsynced[:part]) {
				c.Fatalf("seed %d: the power cut has lost synced data, or kept an unsynced part", seed)
			}
		}
	})
}
