package boltcheck

import (
	"bytes"
	"errors"
	"fmt"
	"hash/crc32"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"

	"go.etcd.io/bbolt"

	"github.com/manykv/manykv/internal/testkit"
)

const testPageBytes = 1024

// database is a bbolt file with one bucket, and the pairs that it should have.
type database struct {
	*bbolt.DB
	pairs map[string]string
}

func newDatabase(t *testing.T, freelist bool) database {
	options := &bbolt.Options{PageSize: testPageBytes, NoSync: true, NoGrowSync: true, NoFreelistSync: !freelist}
	db, err := bbolt.Open(filepath.Join(t.TempDir(), "db"), 0o600, options)
	testkit.Must(t, err)
	t.Cleanup(func() { db.Close() })
	return database{db, make(map[string]string)}
}

func checksum(key, payload []byte) []byte {
	return native.AppendUint32(nil, crc32.Update(crc32.ChecksumIEEE(key), crc32.IEEETable, payload))
}

// change sets a range of keys, or deletes them if payload is nil. It returns the file's contents.
func (d database) change(t *testing.T, first, count int, payload []byte) []byte {
	testkit.Must(t, d.Update(func(tx *bbolt.Tx) error {
		b, err := tx.CreateBucketIfNotExists([]byte("b"))
		for i := first; i < first+count && err == nil; i++ {
			key := fmt.Appendf(nil, "%04d", i)
			if payload == nil {
				delete(d.pairs, string(key))
				err = b.Delete(key)
				continue
			}
			d.pairs[string(key)] = string(payload)
			err = b.Put(key, append(checksum(key, payload), payload...))
		}
		return err
	}))
	file, err := os.ReadFile(d.Path())
	testkit.Must(t, err)
	return file
}

func pairsIn(file []byte) (map[string]string, error) {
	pairs := make(map[string]string)
	return pairs, Check(bytes.NewReader(file), int64(len(file)), []string{"b"}, func(key, value []byte) error {
		if len(value) < 4 || !bytes.Equal(value[:4], checksum(key, value[4:])) {
			return errors.New("wrong checksum")
		}
		pairs[string(key)] = string(value[4:])
		return nil
	})
}

func TestIntactAndInterruptedFilesPass(t *testing.T) {
	for _, freelist := range []bool{false, true} {
		d, rng := newDatabase(t, freelist), rand.New(rand.NewPCG(1, 2))
		before := d.change(t, 0, 0, nil)
		for step := range 100 {
			var payload []byte
			if rng.IntN(2) == 0 {
				payload = bytes.Repeat([]byte{byte(step)}, 1<<rng.IntN(12))
			}
			old := maps.Clone(d.pairs)
			after := d.change(t, max(0, rng.IntN(400)-100), 1<<rng.IntN(9), payload)
			if got, err := pairsIn(after); err != nil || !maps.Equal(got, d.pairs) {
				t.Fatalf("step %d: got %d pairs, %v, want %d", step, len(got), err, len(d.pairs))
			}
			for at := 2 * testPageBytes; at < len(before); at += 512 { // a power cut before the meta page is written
				if rng.IntN(2) == 0 {
					copy(before[at:at+512], after[at:])
				}
			}
			if got, err := pairsIn(before); err != nil || !maps.Equal(got, old) {
				t.Fatalf("step %d, interrupted: got %d pairs, %v, want %d", step, len(got), err, len(old))
			}
			before = after
		}
	}
}

func TestEveryFlippedBitIsHarmlessOrReported(t *testing.T) {
	for _, keys := range []int{1, 4, 24} { // the largest bucket has a branch page
		d := newDatabase(t, true)
		file := d.change(t, 0, keys, bytes.Repeat([]byte("old"), 10))
		for i := range 3 { // leaves outdated pages
			file = d.change(t, keys-1, 1, []byte{byte(i)})
		}
		for bit := range 8 * len(file) {
			if bit/8%testPageBytes > 300 && file[bit/8] == 0 {
				continue
			}
			file[bit/8] ^= 1 << (bit % 8)
			if got, err := pairsIn(file); err == nil && !maps.Equal(got, d.pairs) {
				t.Fatalf("%d keys, bit %d: got %d pairs that differ, want an error", keys, bit, len(got))
			}
			file[bit/8] ^= 1 << (bit % 8)
		}
	}
}
