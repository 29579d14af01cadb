package backup

import (
	"bytes"
	"context"
	"errors"
	"flag"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/manykv/manykv/cmd/internal/backup/s3"
	"github.com/manykv/manykv/internal/testkit"
)

var server = flag.String("s3server", "", "versitygw, for tests with a real S3 server: see make test-s3")

// awsEnvironment sets only the variables that a server at the endpoint needs.
func awsEnvironment(t *testing.T, endpoint string, more ...string) {
	t.Helper()
	for _, v := range os.Environ() {
		if name, _, _ := strings.Cut(v, "="); strings.HasPrefix(name, "AWS_") {
			t.Setenv(name, "")
		}
	}
	for set := append([]string{
		"AWS_ENDPOINT_URL", endpoint, "AWS_ACCESS_KEY_ID", "id", "AWS_SECRET_ACCESS_KEY", "secret",
		"AWS_CONFIG_FILE", "none", "AWS_SHARED_CREDENTIALS_FILE", "none", "AWS_EC2_METADATA_DISABLED", "true",
	}, more...); len(set) > 0; set = set[2:] {
		t.Setenv(set[0], set[1])
	}
}

// flaky forwards connections and cuts each one when either direction has carried a random number of bytes.
type flaky struct {
	net.Listener
	limit func() int64
	cuts  atomic.Int64
	conns sync.WaitGroup
}

func startFlaky(t *testing.T, to string, limit func() int64) *flaky {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	f := &flaky{Listener: l, limit: limit}
	f.conns.Go(func() {
		for {
			from, err := l.Accept()
			if err != nil {
				return
			}
			f.conns.Go(func() { f.pass(t.Context(), from, to) })
		}
	})
	t.Cleanup(func() {
		l.Close()
		f.conns.Wait()
	})
	return f
}

func (f *flaky) pass(ctx context.Context, from net.Conn, address string) {
	defer from.Close()
	defer context.AfterFunc(ctx, func() { from.Close() })()
	to, err := net.Dial("tcp", address)
	if err != nil {
		return
	}
	defer to.Close()
	var both sync.WaitGroup
	for _, way := range [][2]net.Conn{{from, to}, {to, from}} {
		both.Go(func() {
			if _, err := io.CopyN(way[1], way[0], f.limit()); err == nil {
				f.cuts.Add(1)
			}
			from.Close()
			to.Close()
		})
	}
	both.Wait()
}

// startServer starts versitygw on a folder with the bucket "backups", and returns its address. outage kills the
// server, calls a function, and starts it again.
func startServer(t *testing.T) (address string, outage func(meanwhile func())) {
	t.Helper()
	dir := t.TempDir()
	if err := os.Mkdir(filepath.Join(dir, "backups"), 0o700); err != nil {
		t.Fatal(err)
	}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	address = l.Addr().String()
	l.Close()
	kill := runServer(t, address, dir)
	return address, func(meanwhile func()) {
		kill()
		meanwhile()
		kill = runServer(t, address, dir)
	}
}

func runServer(t *testing.T, address, dir string) (kill func()) {
	t.Helper()
	cmd := exec.Command(*server, "--port", address, "--quiet", "posix", dir)
	cmd.Env = append(os.Environ(), "ROOT_ACCESS_KEY=id", "ROOT_SECRET_KEY=secret", "AWS_EC2_METADATA_DISABLED=true")
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	kill = sync.OnceFunc(func() {
		_ = cmd.Process.Kill()
		_ = cmd.Wait()
	})
	t.Cleanup(kill)
	testkit.Eventually(t, func() string {
		c, err := net.Dial("tcp", address)
		if err != nil {
			return err.Error()
		}
		c.Close()
		return ""
	})
	return kill
}

// large writes a backup of 64 MiB that cannot be compressed.
func large(w io.Writer) error { return incompressible(w, 64) }

func incompressible(w io.Writer, mebibytes uint64) error {
	b, err := newWriter(w)
	if err != nil {
		return err
	}
	defer b.close()
	source := rand.NewChaCha8([32]byte{})
	value := make([]byte, 1<<20)
	for n := range mebibytes {
		source.Read(value)
		if _, err := b.block(&Block{Shard: 1, Number: n, Bucket: 1, Pairs: 1}, appendPair(nil, Pair{Key: []byte("k"), Value: value}), nil); err != nil {
			return err
		}
	}
	return b.finish(&Manifest{Buckets: []Bucket{{Name: "files", ID: 1, Pairs: int64(mebibytes)}}, Shards: []Shard{{Shard: 1, Blocks: mebibytes, Pairs: int64(mebibytes)}}})
}

func TestServer(t *testing.T) {
	if *server == "" {
		t.Skip("needs -args -s3server")
	}
	address, _ := startServer(t)
	at := func(address, text string, more ...string) *Place {
		awsEnvironment(t, "http://"+address, more...)
		p := place(t, text)
		t.Cleanup(p.storage.(objects).b.Close)
		return p
	}
	small := func(w io.Writer) error {
		_, err := w.Write(sample(t))
		return err
	}

	t.Run("connections are cut", func(t *testing.T) {
		// A connection carries at least one part, but less than a quarter of the backup.
		line := startFlaky(t, address, func() int64 { return 6<<20 + rand.Int64N(8<<20) })
		p := at(line.Addr().String(), "s3://backups/a dir/ü+&=.backup")
		if _, err := p.Write(t.Context(), anyCluster, large); err != nil {
			t.Fatal(err)
		}
		r, _, done, err := p.Open(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		defer done()
		if err := (Config{}).Verify(t.Context(), r); err != nil {
			t.Fatal(err)
		}
		if line.cuts.Load() < 4 {
			t.Errorf("only %d connections were cut", line.cuts.Load())
		}
	})

	t.Run("a directory", func(t *testing.T) {
		p := at(address, "s3://backups/nightly/")
		if _, _, _, err := p.Open(t.Context()); !errors.Is(err, ErrNone) {
			t.Errorf("got %v, want ErrNone", err)
		}
		for _, name := range []string{"manykv-20200101T000000Z.backup", "manykv-20210101T000000Z.backup", "other"} {
			if _, err := at(address, "s3://backups/nightly/"+name).Write(t.Context(), anyCluster, small); err != nil {
				t.Fatal(err)
			}
		}
		path, err := p.Write(t.Context(), anyCluster, small)
		if err != nil {
			t.Fatal(err)
		}
		_, newest, done, err := p.Open(t.Context())
		if err != nil || newest != path {
			t.Fatalf("got %s, %v, want %s", newest, err, path)
		}
		done()
		if removed, err := (Config{}).Prune(t.Context(), p, "another", 1, ""); err != nil || len(removed) != 0 {
			t.Errorf("another cluster removed %q, %v, want none", removed, err)
		}
		release := Config{}.Hold(t.Context(), at(address, "s3://backups/nightly/manykv-20200101T000000Z.backup"))
		for _, year := range []string{"2021", "2020"} {
			removed, err := Config{}.Prune(t.Context(), p, "c1", 1, path)
			if err != nil || len(removed) != 1 || !strings.Contains(removed[0], year) {
				t.Errorf("removed %q, %v, want the backup of %s", removed, err, year)
			}
			release()
		}
	})

	t.Run("nothing half", func(t *testing.T) {
		lost := errors.New("lost")
		p := at(address, "s3://backups/half")
		_, err := p.Write(t.Context(), anyCluster, func(w io.Writer) error {
			_, err := w.Write(bytes.Repeat([]byte("half a backup "), 1<<20))
			return errors.Join(err, lost)
		})
		if !errors.Is(err, lost) {
			t.Errorf("got %v, want %v", err, lost)
		}
		if _, _, _, err := p.Open(t.Context()); !errors.Is(err, ErrNone) {
			t.Errorf("got %v, want that there is no object", err)
		}
	})

	t.Run("two of one name", func(t *testing.T) {
		p := at(address, "s3://backups/twice")
		_, err := p.Write(t.Context(), anyCluster, func(w io.Writer) error {
			if _, err := p.Write(t.Context(), anyCluster, small); err != nil {
				t.Fatal(err)
			}
			return small(w)
		})
		if err == nil || !strings.Contains(err.Error(), "already exists") {
			t.Errorf("got %v, want that the first is not overwritten", err)
		}
	})

	for name, c := range map[string]struct {
		text string
		set  []string
		want string
	}{
		"a missing bucket": {"s3://none/a", nil, "NoSuchBucket"},
		"a wrong secret":   {"s3://backups/a", []string{"AWS_SECRET_ACCESS_KEY", "wrong"}, "SignatureDoesNotMatch"},
		"a deleted key":    {"s3://backups/a", []string{"AWS_ACCESS_KEY_ID", "gone"}, "InvalidAccessKeyId"},
		"another region":   {"s3://backups/a", []string{"AWS_REGION", "eu-1"}, "AuthorizationHeaderMalformed"},
	} {
		t.Run(name, func(t *testing.T) {
			began := time.Now()
			_, err := at(address, c.text, c.set...).Write(t.Context(), anyCluster, small)
			if err == nil || !strings.Contains(err.Error(), c.want) || time.Since(began) > 5*time.Second {
				t.Errorf("got %v after %v, want %s at once", err, time.Since(began), c.want)
			}
		})
	}

	t.Run("parts that are too small", func(t *testing.T) {
		awsEnvironment(t, "http://"+address)
		cfg, err := s3.FromEnvironment(t.Context(), "backups")
		if err != nil {
			t.Fatal(err)
		}
		cfg.PartSize = 1 << 20
		b, err := s3.Open(cfg)
		if err != nil {
			t.Fatal(err)
		}
		defer b.Close()
		if _, err := (&Place{storage: objects{b, ""}, name: "parts"}).Write(t.Context(), anyCluster, large); err == nil || !strings.Contains(err.Error(), "EntityTooSmall") {
			t.Errorf("got %v, want EntityTooSmall", err)
		}
	})
}
