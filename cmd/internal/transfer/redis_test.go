package transfer

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/manykv/manykv/cmd/internal/transfer/transfertest"
	"github.com/manykv/manykv/gateway/redis/realredis"
	"github.com/manykv/manykv/internal/records"
	"github.com/manykv/manykv/internal/resp"
	"github.com/manykv/manykv/kv"
)

// startRedis starts a real Redis, and returns a connection.
func startRedis(t *testing.T) (resp.Server, *resp.Conn) {
	t.Helper()
	s := resp.Server{Addr: realredis.Start(t), Database: 1, Timeout: time.Minute}
	c, err := resp.Dial(context.Background(), s, 1<<20)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	return s, c
}

func do(t *testing.T, c *resp.Conn, args ...string) {
	t.Helper()
	if _, err := c.Do(args...); err != nil {
		t.Fatalf("%.80q: %v", args, err)
	}
}

// fill sets the keys k0, k1 and so on to their numbers.
func fill(t *testing.T, c *resp.Conn, n int) {
	t.Helper()
	for i := range n {
		c.Send("SET", fmt.Sprintf("k%d", i), strconv.Itoa(i))
	}
	for range n {
		if _, err := c.Receive(); err != nil {
			t.Fatal(err)
		}
	}
}

// named returns a key's new name, which shows that the function was used.
func named(key []byte) string { return "stored " + strings.ToValidUTF8(string(key), "?") }

func importRedis(t *testing.T, c Config, server resp.Server, to setter, state StateFile) (*RedisFigures, error) {
	t.Helper()
	from, err := c.OpenRedis(t.Context(), server)
	if err != nil {
		return nil, err
	}
	defer from.Close()
	return c.ImportRedis(t.Context(), from, named, to, state)
}

func TestStringsOfARedisAreImported(t *testing.T) {
	server, c := startRedis(t)
	const others = 3 * batchKeys
	fill(t, c, others)
	do(t, c, "SET", "session", "token", "PX", "3600000")
	do(t, c, "SET", "\xff", "\x00\r\n")
	do(t, c, "SET", "empty", "")
	do(t, c, "SETRANGE", "large", strconv.Itoa(kv.MaxValueBytes), "x")
	do(t, c, "SET", strings.Repeat("x", 5000), "")
	do(t, c, "SADD", "set", "a")
	do(t, c, "RPUSH", "list", "a")
	m := transfertest.New()
	sum, err := importRedis(t, Config{}, server, m, StateFile{})
	if err != nil {
		t.Fatal(err)
	}
	if sum.Keys != others+3 || len(m.Values) != others+3 || string(m.Values["stored k2999"]) != "2999" || string(m.Values["stored ?"]) != "\x00\r\n" || m.Values["stored empty"] == nil {
		t.Errorf("got %+v and %d keys, want %d", sum, len(m.Values), others+3)
	}
	if !about(m.TTL["stored session"], time.Hour) || m.TTL["stored k1"] != 0 {
		t.Errorf("got the ends %v and %v, want an hour and none", m.TTL["stored session"], m.TTL["stored k1"])
	}
	said := fmt.Sprint(sum.Skipped.First)
	for _, want := range []string{"stored set type set, want string or hash", "stored list type list", "stored large too large: 8388609 bytes", "a key of 5007 bytes"} {
		if sum.Skipped.Count != 4 || !strings.Contains(said, want) {
			t.Errorf("got %d skipped: %.400s, want 4 and %q", sum.Skipped.Count, said, want)
		}
	}
	sum, err = importRedis(t, Config{Input: records.Options{IgnoreExpiry: true}}, server, m, StateFile{})
	if err != nil || sum.Keys != others+3 || m.TTL["stored session"] != 0 {
		t.Errorf("without ends: got %+v, %v and %v", sum, err, m.TTL["stored session"])
	}
}

func TestHashesOfARedisAreImported(t *testing.T) {
	server, c := startRedis(t)
	const small, fields = 2*hashesAtOnce + 1, 5 * moreFields
	for i := range small {
		do(t, c, "HSET", fmt.Sprint("h", i), "z", strconv.Itoa(i), "\xff", "\x00\r\n", "", "")
	}
	long := []string{"HSET", "long"}
	for i := range fields {
		long = append(long, strconv.Itoa(i), "v")
	}
	do(t, c, long...)
	do(t, c, "PEXPIRE", "h1", "3600000")
	do(t, c, "PEXPIRE", "long", "3600000")
	half := strings.Repeat("x", kv.MaxValueBytes/2)
	do(t, c, "HSET", "halves", "a", half, "b", half)
	do(t, c, "HSET", "just too large", "a", half, "b", half[20:])
	do(t, c, "HSET", strings.Repeat("x", 5000), "a", "")
	want := "*6\r\n$1\r\nz\r\n$1\r\n1\r\n$1\r\n\xff\r\n$3\r\n\x00\r\n\r\n$0\r\n\r\n$0\r\n\r\n"
	do(t, c, "SET", "string", want)
	m := transfertest.New()
	sum, err := importRedis(t, Config{}, server, m, StateFile{})
	if err != nil || sum.Keys != small+2 || len(m.Values) != small+2 {
		t.Fatalf("got %+v, %v and %d keys, want %d", sum, err, len(m.Values), small+2)
	}
	if got := string(m.Values["stored h1"]); got != want || m.Types["stored h1"] != kv.TypeHash || m.Types["stored string"] != kv.TypeString {
		t.Errorf("got the %v %q and a %v, want the hash %q and a string", m.Types["stored h1"], got, m.Types["stored string"], want)
	}
	if got, err := kv.DecodeHash(m.Values["stored long"]); err != nil || len(got) != fields {
		t.Errorf("got %d fields, %v, want %d", len(got), err, fields)
	}
	if !about(m.TTL["stored h1"], time.Hour) || !about(m.TTL["stored long"], time.Hour) || m.TTL["stored h2"] != 0 {
		t.Errorf("got the TTLs %v, %v and %v, want an hour twice, and none", m.TTL["stored h1"], m.TTL["stored long"], m.TTL["stored h2"])
	}
	said := fmt.Sprint(sum.Skipped.First)
	for _, want := range []string{"stored halves too large: a hash of more than", "stored just too large too large", "a key of 5007 bytes"} {
		if sum.Skipped.Count != 3 || !strings.Contains(said, want) {
			t.Errorf("got %d skipped: %.400s, want 3 and %q", sum.Skipped.Count, said, want)
		}
	}
}

func TestAnImportFromARedisGoesOn(t *testing.T) {
	server, c := startRedis(t)
	const all = 5 * batchKeys
	fill(t, c, all)
	m, state := transfertest.New(), StateFile{Name: filepath.Join(t.TempDir(), "state"), Bucket: "files", BucketID: "1-1"}
	failure := kv.ErrNoSuchStore // which is final
	m.Before = func(call, _ int) error {
		if call > 2 {
			return failure
		}
		return nil
	}
	_, err := importRedis(t, Config{Parallel: 1}, server, m, state)
	if _, stopped := errors.AsType[Stopped](err); !stopped || !errors.Is(err, failure) || len(m.Values) == 0 {
		t.Fatalf("got %v and %d keys, want %v after some, and that it can go on", err, len(m.Values), failure)
	}
	before := int64(len(m.Values))
	m.Before = nil
	other, _ := startRedis(t)
	saved, err := readBounded(state.Name, maxStateBytes)
	if err != nil {
		t.Fatal(err)
	}
	writeFile(t, filepath.Dir(state.Name), "other", bytes.ReplaceAll(saved, []byte(server.Addr), []byte(other.Addr)))
	elsewhere := state
	elsewhere.Name = filepath.Join(filepath.Dir(state.Name), "other")
	if _, err := importRedis(t, Config{}, other, m, elsewhere); err == nil || !strings.Contains(err.Error(), "restarted since the import began") {
		t.Errorf("another process at the address: got %v", err)
	}
	sum, err := importRedis(t, Config{}, server, m, state)
	if err != nil || len(m.Values) != all || sum.Earlier != before || sum.Keys >= all {
		t.Errorf("got %+v, %v and %d keys, want %d, %d of them earlier", sum, err, len(m.Values), all, before)
	}
}

// TestAnInterruptedImportFromARedisIsNotWhole: an interrupt is an error even if all batches in
// progress succeed.
func TestAnInterruptedImportFromARedisIsNotWhole(t *testing.T) {
	server, c := startRedis(t)
	fill(t, c, 3*batchKeys)
	ctx, interrupt := context.WithCancel(t.Context())
	m, cfg := transfertest.New(), Config{Parallel: 1}
	m.Before = func(int, int) error {
		interrupt()
		return nil
	}
	from, err := cfg.OpenRedis(t.Context(), server)
	if err != nil {
		t.Fatal(err)
	}
	defer from.Close()
	if sum, err := cfg.ImportRedis(ctx, from, named, m, StateFile{}); !errors.Is(err, context.Canceled) {
		t.Errorf("got %+v, %v with %d of %d keys, want that it was interrupted", sum, err, len(m.Values), 3*batchKeys)
	}
}

func TestARedisThatRefusesIsNamedWithoutThePassword(t *testing.T) {
	server, _ := startRedis(t)
	server.Password = "secret"
	_, err := importRedis(t, Config{}, server, transfertest.New(), StateFile{})
	if err == nil || !strings.Contains(err.Error(), "redis://"+server.Addr+"/1: AUTH: ERR AUTH") || strings.Contains(err.Error(), "secret") {
		t.Errorf("got %v", err)
	}
	server.Password, server.Database = "", 99
	if _, err := importRedis(t, Config{}, server, transfertest.New(), StateFile{}); err == nil || !strings.Contains(err.Error(), "DB index is out of range") {
		t.Errorf("database 99: got %v", err)
	}
}
