package redis_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/manykv/manykv/gateway/redis"
)

func TestTime(t *testing.T) {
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
}
