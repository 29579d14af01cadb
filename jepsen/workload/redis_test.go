package workload

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/manykv/manykv/internal/resp"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/kv"
)

func TestRedisReplies(t *testing.T) {
	receiving := func(text string) *resp.Conn { return newRedisConn(bytes.NewBufferString(text)) }
	r := receiving("+OK\r\n-ERR no\r\n:-5\r\n$2\r\na\n\r\n$-1\r\n*-1\r\n*2\r\n:1\r\n*1\r\n$0\r\n\r\n*2\r\n-ERR one\r\n:1\r\n")
	for _, want := range []any{"OK", resp.Error("ERR no"), int64(-5), "a\n", nil, nil, []any{int64(1), []any{""}}, []any{resp.Error("ERR one"), int64(1)}} {
		if got, err := readRedis(r); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("got %v, %v, want %v", got, err, want)
		}
	}
	for _, text := range []string{"\r\n", "?1\r\n", "$x\r\n", "*-2\r\n", "*1\r\n?1\r\n"} {
		if got, err := readRedis(receiving(text)); !errors.Is(err, errInvalidReply) {
			t.Errorf("%q: got %v, %v", text, got, err)
		}
	}
}

// A write's error tells whether it may have been applied.
func TestOutcomesOfRedisWrites(t *testing.T) {
	for answer, want := range map[string]error{
		"+OK\r\n":                                                   nil,
		"-TRYAGAIN unavailable: no leader\r\n":                      kv.ErrUnavailable,
		"-LOADING the node has just started\r\n":                    kv.ErrUnavailable,
		"-ERR the write may or may not have been applied: lost\r\n": kv.ErrUnknown,
		"": kv.ErrUnknown, // the connection is closed
	} {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		testkit.Must(t, err)
		go func() {
			c, err := l.Accept()
			if err == nil {
				in := bufio.NewReader(c)
				for _, a := range []string{"+OK\r\n", answer} { // the first is for SELECT
					for line := ""; !strings.HasPrefix(line, "end") && err == nil; {
						line, err = in.ReadString('\n')
					}
					_, _ = fmt.Fprint(c, a)
				}
				_ = c.Close()
			}
		}()
		n := &redisNode{addr: l.Addr().String(), database: "end"}
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		if err := n.Set(ctx, "k", []byte("end")); !errors.Is(err, want) {
			t.Errorf("%q: got %v, want %v", answer, err, want)
		}
		cancel()
		_ = n.close()
		_ = l.Close()
		if err := n.Set(t.Context(), "k", nil); !errors.Is(err, kv.ErrUnavailable) {
			t.Errorf("connection refused: got %v, want %v", err, kv.ErrUnavailable)
		}
	}
}

func TestRedisCountsAreJudged(t *testing.T) {
	numbers := func(all ...int64) (pairs []*kv.Pair) {
		for _, n := range all {
			pairs = append(pairs, &kv.Pair{Value: fmt.Append(nil, n)})
		}
		return pairs
	}
	k := newCountedKeys(1, 0)
	for range 2 {
		for i, answer := range k.each([]any{"OK", "QUEUED", "QUEUED", "QUEUED", "QUEUED", "QUEUED", []any{k.made[0] + 1, k.made[1] + 1, k.made[2] + 1, k.made[3] + 1, k.made[4] + 1}}, nil) {
			if err := k.note(i, answer); err != nil {
				t.Fatal(err)
			}
		}
	}
	if k.judge(numbers(2, 2, 2, 2, 2)) != nil || k.judge(numbers(3, 3, 3, 3, 3)) == nil || k.judge(numbers(1, 1, 1, 1, 1)) == nil {
		t.Error("known counts are judged wrongly")
	}
	for _, answer := range []any{int64(2), int64(4), errors.New("?"), resp.Error("ERR ?"), nil} {
		if k := (&countedKeys{names: []string{"k"}, made: []int64{2}, maybe: []bool{false}}); k.note(0, answer) == nil {
			t.Errorf("%v was accepted after 2", answer)
		}
	}
	for i, answer := range k.each([]any{"OK"}, fmt.Errorf("%w: reset", kv.ErrUnknown)) {
		if err := k.note(i, answer); err != nil || !k.maybe[i] {
			t.Errorf("a lost reply: got error %v, unknown: %v", err, k.maybe[i])
		}
	}
	if k.judge(numbers(2, 2, 2, 2, 2)) != nil || k.judge(numbers(3, 3, 3, 3, 3)) != nil || k.judge(numbers(3, 3, 2, 3, 3)) == nil {
		t.Error("unknown counts are judged wrongly")
	}
}
