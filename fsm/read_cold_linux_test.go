package fsm

import (
	"bufio"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/jepsen/disk"
	"github.com/manykv/manykv/sharding"
)

// slowDiskMount names the variable that makes BenchmarkColdBatch serve the disk.
const slowDiskMount = "MANYKV_TEST_SLOW_DISK"

// serveSlowDisk serves a disk whose reads take a millisecond, until standard input ends.
func serveSlowDisk(b *testing.B, mount string) {
	slow, err := disk.Open(disk.Config{Mount: mount, Store: b.TempDir()})
	testkit.Must(b, err)
	testkit.Must(b, slow.SetFault(disk.Fault{On: disk.OnRead, Delay: time.Millisecond}))
	fmt.Println("mounted")
	_, _ = io.Copy(io.Discard, os.Stdin)
	testkit.Must(b, slow.Close())
	b.SkipNow()
}

// mountSlowDisk serves the disk in another process, as the fault tests do.
func mountSlowDisk(b *testing.B) (mount string) {
	mount = b.TempDir()
	server := exec.Command(os.Args[0], "-test.run=^$", "-test.bench=ColdBatch") //nolint:noctx // it must outlive the store
	server.Env = append(os.Environ(), slowDiskMount+"="+mount)
	in, err := server.StdinPipe()
	testkit.Must(b, err)
	out, err := server.StdoutPipe()
	testkit.Must(b, err)
	testkit.Must(b, server.Start())
	b.Cleanup(func() {
		testkit.Must(b, in.Close())
		_ = server.Wait() // it has failed only if the benchmark is skipped
	})
	for lines := bufio.NewScanner(out); lines.Scan(); {
		if lines.Text() == "mounted" {
			return mount
		}
	}
	b.Skip("the FUSE disk is not available")
	return ""
}

func evictTables(b *testing.B, dir string) {
	paths, err := filepath.Glob(filepath.Join(dir, "*.sst"))
	testkit.Must(b, err)
	for _, path := range paths {
		f, err := os.Open(path)
		testkit.Must(b, err)
		testkit.Must(b, unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED))
		testkit.Must(b, f.Close())
	}
}

// BenchmarkColdBatch reads 100 keys of two shards from the FUSE disk of the fault tests, whose reads
// take a millisecond. The page cache is emptied before each batch.
func BenchmarkColdBatch(b *testing.B) {
	if mount := os.Getenv(slowDiskMount); mount != "" {
		serveSlowDisk(b, mount)
	}
	dir := mountSlowDisk(b)
	s, err := Open(Config{Dir: dir, CacheBytes: 4 << 20, ValueCacheBytes: 1})
	testkit.Must(b, err)
	defer closeStore(b, s)
	commands, _ := benchCommands()
	read := Read{Bucket: 1}
	for shard := range sharding.Shard(2) {
		d := leading(b, s, 1+shard)
		for _, command := range commands {
			testkit.Must(b, run1(b, d, command).Err)
		}
		read.Parts = append(read.Parts, Part{d, make([]string, benchBatch/2)})
	}
	testkit.Must(b, s.Flush())
	found, before := 0, s.Stats()
	for b.Loop() {
		b.StopTimer()
		evictTables(b, dir)
		for _, p := range read.Parts {
			for i := range p.Keys {
				p.Keys[i] = benchKey(rand.IntN(benchKeys))
			}
		}
		b.StartTimer()
		read.pace = pace{}
		for part := range read.Parts {
			testkit.Must(b, read.Get(b.Context(), part, func(_ int, p Pair) error {
				found += len(p.Value) / benchValue
				return nil
			}))
		}
	}
	if found != b.N*benchBatch {
		b.Fatalf("found %d pairs, want %d", found, b.N*benchBatch)
	}
	b.ReportMetric(float64(s.Stats().CacheMisses-before.CacheMisses)/float64(b.N), "reads/op")
}
