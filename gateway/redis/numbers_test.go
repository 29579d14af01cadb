package redis_test

import (
	"strings"
	"testing"

	"github.com/manykv/manykv/gateway/redis"
	"github.com/manykv/manykv/internal/testkit/virtual"
)

// TestRangeOfFloats: numbers have the range that they have in Redis, and every sum is valid as input.
func TestRangeOfFloats(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		w := dial(t, serve(t, redis.Config{Store: newMemoryStore().store()}).Addr().String())
		const invalid = "-ERR value is not a valid float"
		w.expect("incrbyfloat f 1e4933\r\nincrbyfloat f 1e-4952\r\nhincrbyfloat h f 1e4933\r\n", invalid, invalid, invalid)
		w.expect("incrbyfloat f 1e100000000\r\nincrbyfloat f 1e-100000000\r\n", invalid, invalid)
		w.send("incrbyfloat f 1e4932\r\n")
		largest := strings.TrimSuffix(w.answer(), "\r\n")
		w.expect("incrbyfloat f 1e-4950\r\nincrbyfloat f 1e4932\r\n", largest, "-ERR increment would produce NaN or Infinity")
	})
}
