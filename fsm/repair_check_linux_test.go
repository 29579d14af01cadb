package fsm

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2"

	"github.com/manykv/manykv/internal/testkit"
)

// storeToCheck returns a store on disk whose shards 1 and 2 have so many pairs of 260 bytes.
func storeToCheck(t testing.TB, pairs int) (*Store, []Table) {
	s, err := Open(Config{Dir: t.TempDir(), Fatal: func(err error) { t.Error(err) }})
	testkit.Must(t, err)
	t.Cleanup(func() { s.Close() })
	for _, d := range []*Data{leading(t, s, 1), leading(t, s, 2)} {
		for i := range pairs {
			value := strings.Repeat(rand.Text()+rand.Text()+rand.Text()+rand.Text()+rand.Text(), 2)
			mustApply(t, d, set(uint64(2+i), 1, fmt.Sprint(i), value))
		}
	}
	testkit.Must(t, s.Flush())
	tables, err := s.Tables()
	testkit.Must(t, err)
	return s, tables
}

func unpaced(int64) error { return nil }

func TestCheckFindsDamageThatCachesHide(t *testing.T) {
	s, tables := storeToCheck(t, 200)
	_, err := dataOf(t, s, 1).Hash(t.Context()) // fills the block cache
	testkit.Must(t, err)
	file := tables[0].File
	testkit.Must(t, errors.Join(s.CheckTable(file, unpaced)))
	testkit.Must(t, errors.Join(s.CheckTable(999, unpaced))) // as if a compaction had replaced it
	if damage, err := s.CheckTable(file, func(int64) error { return context.Canceled }); damage != nil || err == nil {
		t.Fatalf("an interrupted check: got the damage %v and the error %v, want only an error", damage, err)
	}
	name := fmt.Sprintf("%06d.sst", file)
	path := filepath.Join(s.cfg.Dir, name)
	content, err := os.ReadFile(path)
	testkit.Must(t, err)
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	testkit.Must(t, err)
	defer f.Close()
	for back := 100; back < 1500; back += 100 { // properties, index, filter and data
		at := len(content) - back
		f.WriteAt([]byte{content[at] ^ 1}, int64(at))
		if damage, err := s.verifyTable(s.fs.PathJoin(s.cfg.Dir, name), fromDisk, unpaced); damage == nil {
			t.Errorf("%d bytes before the end: got no damage, and the error %v", back, err)
		}
		f.WriteAt(content[at:at+1], int64(at))
	}
	f.WriteAt([]byte{content[9000] ^ 1}, 9000)
	if damage, err := s.CheckTable(file, unpaced); damage == nil || err != nil {
		t.Fatalf("got the damage %v and the error %v, want only damage", damage, err)
	}
	testkit.Await(t, "a mark on shard 1", func() bool { return s.Damage(1) != nil })
	testkit.Must(t, s.Damage(2))
}

func TestCheckCoversEveryPartOfATable(t *testing.T) {
	s, _ := storeToCheck(t, 0)
	for range 3 {
		testkit.Must(t, s.db.Set(shardSpan(3).Start, []byte(rand.Text()+rand.Text()), pebble.NoSync))
		defer s.db.NewSnapshot().Close() // it pins the value, which moves to a value block
	}
	testkit.Must(t, s.db.Flush())
	if levels := s.db.Metrics().Levels; levels[0].Additional.BytesWrittenValueBlocks == 0 {
		t.Fatal("the table has no value block")
	}
	tables, err := s.Tables()
	testkit.Must(t, err)
	file := tables[len(tables)-1].File
	testkit.Must(t, errors.Join(s.CheckTable(file, unpaced)))
	content, err := os.ReadFile(filepath.Join(s.cfg.Dir, tableName(file)))
	testkit.Must(t, err)
	path := filepath.Join(t.TempDir(), "copy.sst")
	for at := 0; at < len(content); at += 7 {
		content[at] ^= 1
		testkit.Must(t, os.WriteFile(path, content, 0o600))
		if damage, err := s.verifyTable(path, fromPageCache, unpaced); damage == nil {
			t.Errorf("byte %d of %d: got no damage, and the error %v", at, len(content), err)
		}
		content[at] ^= 1
	}
}

func TestVerifyBypassesCaches(t *testing.T) {
	s, tables := storeToCheck(t, 200)
	d := dataOf(t, s, 1)
	testkit.Must(t, d.Verify(t.Context())) // its scan fills the block cache
	f, err := os.OpenFile(filepath.Join(s.cfg.Dir, fmt.Sprintf("%06d.sst", tables[0].File)), os.O_WRONLY, 0)
	testkit.Must(t, err)
	_, err = f.WriteAt([]byte("damage"), 9000)
	testkit.Must(t, errors.Join(err, f.Close()))
	testkit.Must(t, dataOf(t, s, 2).Verify(t.Context()))
	if _, err := d.Hash(t.Context()); err != nil {
		t.Fatalf("got %v, want damage that neither a scan nor another shard's Verify finds", err)
	}
	if err := d.Verify(t.Context()); !errors.Is(err, ErrDamaged) {
		t.Fatalf("got %v, want %v", err, ErrDamaged)
	}
}

func BenchmarkCheckTable(b *testing.B) {
	s, tables := storeToCheck(b, 50000)
	before, read := cpuTime(b), int64(0)
	for b.Loop() {
		for _, table := range tables {
			testkit.Must(b, errors.Join(s.CheckTable(table.File, func(bytes int64) error {
				read += bytes
				return nil
			})))
		}
	}
	b.SetBytes(read / int64(b.N))
	b.ReportMetric(float64(cpuTime(b)-before)/float64(read), "cpu-ns/B")
}
