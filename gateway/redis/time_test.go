package redis_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/manykv/manykv/gateway/redis"
	"github.com/manykv/manykv/internal/testkit/virtual"
)

func TestTime(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		w := dial(t, serve(t, redis.Config{Store: newMemoryStore().store()}).Addr().String())
		before := time.Now().Truncate(time.Microsecond)
		w.send("time\r\n")
		answer := w.answer()
		var seconds, micros int64
		if _, err := fmt.Sscanf(answer, "*2\r\n$10\r\n%d\r\n$%d\r\n%d\r\n", &seconds, new(int), &micros); err != nil || micros >= 1_000_000 {
			t.Fatalf("got %q, %v", answer, err)
		}
		if got := time.Unix(seconds, 1000*micros); got.Before(before) || got.After(time.Now()) {
			t.Errorf("got %v, asked at %v", got, before)
		}
	})
}

func TestExpireTimeReturnsTheTimeThatWasSet(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		w := dial(t, serve(t, redis.Config{Store: node(t)}).Addr().String())
		large := strings.Repeat("v", 1<<20)
		at := time.Now().Add(time.Hour).Truncate(time.Second).UnixMilli()
		for _, commands := range []string{
			"set {k}a 1 pxat AT",
			"set {k}a 1 exat SECONDS",
			"set {k}a 1 xx pxat AT",
			"pexpireat {k}a AT",
			"expireat {k}a SECONDS",
			"getex {k}a pxat AT",
			"msetex 2 {k}a 1 other 2 pxat AT",
			"multi; msetex 2 {k}a 1 {k}b 2 pxat AT; exec",
			"set {k}a 1 pxat AT; incr {k}a; append {k}a 0; set {k}a 2 keepttl",
			"set {k}b 1 pxat AT; rename {k}b {k}a",
			"set {k}a LARGE pxat AT; set {k}a LARGE keepttl",
		} {
			at += 1000
			filled := strings.NewReplacer("AT", fmt.Sprint(at), "SECONDS", fmt.Sprint(at/1000), "LARGE", large).Replace(commands)
			for command := range strings.SplitSeq(filled, "; ") {
				args := strings.Fields(command)
				request := fmt.Sprintf("*%d\r\n", len(args))
				for _, arg := range args {
					request += fmt.Sprintf("$%d\r\n%s\r\n", len(arg), arg)
				}
				w.send(request)
				if answer := w.answer(); answer[0] == '-' {
					t.Fatalf("%s: %s", commands, answer)
				}
			}
			for range 10 { // a computed time would vary
				w.send("pexpiretime {k}a\r\n")
				if got, want := w.answer(), fmt.Sprintf(":%d\r\n", at); got != want {
					t.Fatalf("after %s: got %q, want %q", commands, got, want)
				}
			}
		}
		for _, step := range []struct {
			offset        int64
			option, reply string
		}{{0, "gt", ":0"}, {0, "lt", ":0"}, {1, "lt", ":0"}, {1, "gt", ":1"}, {0, "gt", ":0"}, {0, "lt", ":1"}} {
			w.expect(fmt.Sprintf("pexpireat {k}a %d %s\r\n", at+step.offset, step.option), step.reply)
		}
		w.expect("pexpire {k}a 5000\r\n", ":1")
		w.send("pexpiretime {k}a\r\n")
		var got int64
		if _, err := fmt.Sscanf(w.answer(), ":%d", &got); err != nil || time.Until(time.UnixMilli(got)) > time.Minute {
			t.Errorf("after a relative TTL of 5 s: %v, %v", time.UnixMilli(got), err)
		}
	})
}
