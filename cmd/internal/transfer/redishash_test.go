package transfer

import (
	"fmt"
	"io"
	"strconv"
	"strings"
	"testing"

	"github.com/manykv/manykv/cmd/internal/transfer/transfertest"
	"github.com/manykv/manykv/internal/records"
	"github.com/manykv/manykv/internal/resp"
	"github.com/manykv/manykv/kv"
)

func TestAHashWithAFieldThatExpiresIsSkipped(t *testing.T) {
	server, c := startRedis(t)
	long := []string{"HSET", "long"}
	for i := range 3 * moreFields {
		long = append(long, strconv.Itoa(i), "v")
	}
	do(t, c, long...)
	do(t, c, "HSET", "short", "7", "v", "8", "v")
	do(t, c, "HSET", "plain", "7", "v")
	if _, err := c.Do("HEXPIRE", "long", "3600", "FIELDS", "1", "7"); isRefusal(err, "ERR") {
		t.Skip("fields expire only from Redis 7.4 and Valkey 9 on: ", err)
	}
	do(t, c, "HEXPIRE", "short", "3600", "FIELDS", "1", "7")
	m := transfertest.New()
	sum, err := importRedis(t, Config{}, server, m, StateFile{})
	if err != nil || len(m.Values) != 1 || m.Values["stored plain"] == nil || strings.Count(sum.Remarks(), `its field "7" has a TTL`) != 2 {
		t.Errorf("got %+v, %v and %d keys, want plain, and that the others are skipped", sum, err, len(m.Values))
	}
	sum, err = importRedis(t, Config{Input: records.Options{IgnoreExpiry: true}}, server, m, StateFile{})
	if err != nil || sum.Keys != 3 {
		t.Errorf("if another TTL replaces all: got %+v, %v, want 3 keys", sum, err)
	}
}

// scriptedImport returns an import from a Redis that gives these replies.
func scriptedImport(replies string) *redisImport {
	conn := resp.NewConn(struct {
		io.Reader
		io.Writer
	}{strings.NewReader(replies), io.Discard}, kv.MaxValueBytes)
	return &redisImport{from: redisConn{conn}, name: named, limits: kv.Limits{}.WithDefaults()}
}

// The replies are scripted, so that a field can expire between two commands.
func TestTheTTLsOfFieldsDecideWhatIsImported(t *testing.T) {
	const page = "*2\r\n$1\r\n0\r\n*4\r\n$1\r\na\r\n$1\r\n1\r\n$1\r\nb\r\n$1\r\n2\r\n" + ":-1\r\n"
	for reply, want := range map[string]string{
		"*2\r\n:-1\r\n:-1\r\n":     "a=1 b=2 ",
		"-ERR unknown command\r\n": "a=1 b=2 ",
		"*2\r\n:-2\r\n:-1\r\n":     "b=2 ",
		"*2\r\n:-2\r\n:-2\r\n":     "",
		"*2\r\n:-1\r\n:0\r\n":      `its field "b" has a TTL, and only whole keys can expire`,
		"-WRONGTYPE of key\r\n":    replaced,
		"-NOPERM for you\r\n":      "HTTL: NOPERM for you",
	} {
		i := scriptedImport(page + reply)
		got := ""
		for r, err := range i.hashes([]string{"h"}) {
			if err != nil {
				got += err.Error()
			}
			fields, _ := kv.DecodeHash(r.Value)
			for _, f := range fields {
				got += fmt.Sprintf("%s=%s ", f.Name, f.Value)
			}
		}
		for _, skipped := range i.skipped.First {
			got += skipped.Why
		}
		if got != want {
			t.Errorf("%q: got %q, want %q", reply, got, want)
		}
	}
}

func TestHashesBeyondTheMemoryBudgetAreImported(t *testing.T) {
	server, c := startRedis(t)
	const size, hashes = kv.MaxValueBytes / 2, heldBytes/(kv.MaxValueBytes/2) + 2
	value := strings.Repeat("v", size)
	for i := range hashes {
		do(t, c, "HSET", strconv.Itoa(i), "f", value)
	}
	if sum, err := importRedis(t, Config{}, server, transfertest.New(), StateFile{}); err != nil || sum.Keys != hashes || sum.Bytes < hashes*size {
		t.Errorf("got %+v, %v, want %d hashes", sum, err, hashes)
	}
}
