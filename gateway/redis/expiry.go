package redis

import (
	"strconv"
	"time"

	"github.com/manykv/manykv/coordinator"
	"github.com/manykv/manykv/internal/resp"
)

var expiryCommands = []command{
	{name: "expire", arity: -3, keys: oneKey, writes: true, batched: anyArguments, act: integer(expire), summary: "Makes a key expire after a number of seconds."},
	{name: "pexpire", arity: -3, keys: oneKey, writes: true, batched: anyArguments, act: integer(expire), summary: "Makes a key expire after a number of milliseconds."},
	{name: "expireat", arity: -3, keys: oneKey, writes: true, batched: anyArguments, act: integer(expire), summary: "Makes a key expire at a Unix time in seconds."},
	{name: "pexpireat", arity: -3, keys: oneKey, writes: true, batched: anyArguments, act: integer(expire), summary: "Makes a key expire at a Unix time in milliseconds."},
	{name: "ttl", arity: 2, keys: oneKey, needs: coordinator.WithTTL, act: integer(timeLeft), summary: "Returns the seconds until a key expires."},
	{name: "pttl", arity: 2, keys: oneKey, needs: coordinator.WithTTL, act: integer(timeLeft), summary: "Returns the milliseconds until a key expires."},
	{name: "expiretime", arity: 2, keys: oneKey, needs: coordinator.WithTTL, act: integer(timeLeft), summary: "Returns the Unix time in seconds at which a key expires."},
	{name: "pexpiretime", arity: 2, keys: oneKey, needs: coordinator.WithTTL, act: integer(timeLeft), summary: "Returns the Unix time in milliseconds at which a key expires."},
	{name: "persist", arity: 2, keys: oneKey, writes: true, batched: anyArguments, act: integer(persist), summary: "Removes the expiry of a key."},
}

// expiryUnits maps each command that sets or returns an expiry to its unit.
var expiryUnits = map[string]expiry{
	"expire": {seconds: true}, "pexpire": {}, "expireat": {seconds: true, at: true}, "pexpireat": {at: true},
	"ttl": {seconds: true}, "pttl": {}, "expiretime": {seconds: true, at: true}, "pexpiretime": {at: true},
}

func expire(p []*pair, args [][]byte) (int64, error) {
	name := lower(args[0])
	allowed, err := parseExpire(args[3:])
	if err != nil {
		return 0, err
	}
	n, ok := resp.ParseInteger(args[2])
	if !ok {
		return 0, errNotInteger
	}
	ttl, err := expiryUnits[name].after(n, name, time.Now())
	if err != nil {
		return 0, err
	}
	if !p[0].exists() || !allowed(ttl, p[0].left()) {
		return 0, nil
	}
	if ttl < 0 {
		p[0].remove()
	} else {
		p[0].end(ttl)
	}
	return 1, nil
}

// parseExpire parses the options of EXPIRE. allowed reports whether a key may get a new TTL, given its remaining TTL,
// which is 0 if it does not expire.
func parseExpire(args [][]byte) (allowed func(ttl, left time.Duration) bool, err error) {
	var nx, xx, gt, lt bool
	for _, arg := range args {
		switch lower(arg) {
		case "nx":
			nx = true
		case "xx":
			xx = true
		case "gt":
			gt = true
		case "lt":
			lt = true
		default:
			return nil, resp.Error("ERR Unsupported option " + clip(arg, len(arg)))
		}
	}
	switch {
	case nx && (xx || gt || lt):
		return nil, resp.Error("ERR NX and XX, GT or LT options at the same time are not compatible")
	case gt && lt:
		return nil, resp.Error("ERR GT and LT options at the same time are not compatible")
	}
	return func(ttl, left time.Duration) bool {
		switch has := left != 0; {
		case nx && has, xx && !has, gt && (!has || ttl <= left), lt && has && ttl >= left:
			return false
		}
		return true
	}, nil
}

func timeLeft(p []*pair, args [][]byte) (int64, error) {
	if !p[0].exists() {
		return -2, nil
	}
	left := p[0].left()
	if left == 0 {
		return -1, nil
	}
	n, unit := left.Milliseconds(), expiryUnits[lower(args[0])]
	if unit.at {
		n += time.Now().UnixMilli()
	}
	if unit.seconds {
		n = (n + 500) / 1000
	}
	return n, nil
}

func persist(p []*pair, _ [][]byte) (int64, error) {
	has := p[0].exists() && p[0].left() != 0
	if has {
		p[0].end(0)
	}
	return oneIf(has), nil
}

// currentTime uses the same clock as EXPIREAT.
func currentTime(*conn) any { return unixTime(time.Now()) }

// unixTime returns the reply to TIME: seconds and microseconds.
func unixTime(now time.Time) []string {
	return []string{strconv.FormatInt(now.Unix(), 10), strconv.Itoa(now.Nanosecond() / 1000)}
}
