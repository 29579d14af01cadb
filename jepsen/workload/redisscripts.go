package workload

import (
	"context"
	"crypto/sha1"
	"encoding/hex"
	"errors"
	"fmt"
	"strings"

	"github.com/manykv/manykv/kv"
)

// The scripts that the task registers runs. Values are never empty.
const (
	getScript       = `return redis.call('get', KEYS[1])`
	incrementScript = `return redis.call('incrby', KEYS[1], ARGV[1])`
	swapScript      = `if (redis.call('get', KEYS[1]) or '') ~= ARGV[1] then return 0 end redis.call('set', KEYS[1], ARGV[2]) return 1`
)

// scripted reports whether the next call is a script.
func (n *redisNode) scripted() bool {
	n.calls++
	return n.calls%2 == 0
}

// script runs a script by its hash, or by its text if no node knows it. Its error says whether the script may have
// been applied.
func (n *redisNode) script(ctx context.Context, text, key string, args ...string) (any, error) {
	sum := sha1.Sum([]byte(text))
	answer, err := n.ask(ctx, append([]string{"EVALSHA", hex.EncodeToString(sum[:]), "1", key}, args...)...)
	if unknown, ok := errors.AsType[redisError](err); ok && strings.HasPrefix(string(unknown), "NOSCRIPT") {
		return n.ask(ctx, append([]string{"EVAL", text, "1", key}, args...)...)
	}
	return answer, err
}

func (n *redisNode) getByScript(ctx context.Context, key string) (value []byte, found bool, err error) {
	answer, err := n.script(ctx, getScript, key)
	if errors.Is(err, kv.ErrUnknown) {
		err = fmt.Errorf("%w: %w", kv.ErrUnavailable, err)
	}
	text, found := answer.(string)
	return []byte(text), found, err
}

// swapByScript sets a key that has the expected value.
func (n *redisNode) swapByScript(ctx context.Context, key, value string) error {
	answer, err := n.script(ctx, swapScript, key, n.expected, value)
	if err == nil && answer == int64(0) {
		return fmt.Errorf("%w: the key has another value", kv.ErrConflict)
	}
	return err
}
