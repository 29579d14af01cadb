package workload

import (
	"context"
	"crypto/sha1"
	"encoding/hex"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/manykv/manykv/internal/resp"
	"github.com/manykv/manykv/kv"
)

// The calls of the task registers, as Redis commands.

// ask runs a command. Its error says whether the command may have been applied.
func (n *redisNode) ask(ctx context.Context, words ...string) (any, error) {
	answers, err := n.do(ctx, words)
	if err != nil {
		return nil, err
	}
	if failed, ok := answers[0].(resp.Error); ok {
		return nil, meaningOf(failed)
	}
	return answers[0], nil
}

// harmless passes on the result of a command that changes nothing, whose outcome is therefore never unknown.
func harmless(answer any, err error) (any, error) {
	if errors.Is(err, kv.ErrUnknown) {
		err = fmt.Errorf("%w: %w", kv.ErrUnavailable, err)
	}
	return answer, err
}

// valueOf returns the result of a command that reads a value.
func valueOf(answer any, err error) (value []byte, found bool, _ error) {
	answer, err = harmless(answer, err)
	text, found := answer.(string)
	return []byte(text), found, err
}

// writeMany runs a command that changes several keys, but not atomically. If it fails, some of them may have changed.
func (n *redisNode) writeMany(ctx context.Context, words []string) error {
	_, err := n.ask(ctx, words...)
	if errors.Is(err, kv.ErrUnavailable) {
		err = fmt.Errorf("%w: %w", kv.ErrUnknown, err)
	}
	return err
}

// Get returns a key's value.
func (n *redisNode) Get(ctx context.Context, key string) (value []byte, found bool, err error) {
	if n.scripted() {
		return valueOf(n.script(ctx, getScript, key))
	}
	return valueOf(n.ask(ctx, "GET", key))
}

// Exists reports whether a key exists.
func (n *redisNode) Exists(ctx context.Context, key string) (bool, error) {
	answer, err := harmless(n.ask(ctx, "EXISTS", key))
	return answer == int64(1), err
}

// GetMany returns pairs in the order of their keys, nil for those that are missing.
func (n *redisNode) GetMany(ctx context.Context, keys []string) ([]*kv.Pair, error) {
	answer, err := harmless(n.ask(ctx, append([]string{"MGET"}, keys...)...))
	if err != nil {
		return nil, err
	}
	values, ok := answer.([]any)
	if !ok || len(values) != len(keys) {
		return nil, fmt.Errorf("%w: %v for MGET of %d keys", errInvalidReply, answer, len(keys))
	}
	pairs := make([]*kv.Pair, len(keys))
	for i, value := range values {
		if text, found := value.(string); found {
			pairs[i] = &kv.Pair{Key: keys[i], Value: []byte(text)}
		}
	}
	return pairs, nil
}

// GetVersion watches a key, for CompareAndSwap, and returns its value. Redis has no versions.
func (n *redisNode) GetVersion(ctx context.Context, key string) (value []byte, version uint64, found bool, err error) {
	n.compares = n.scripted()
	if n.compares {
		value, found, err = valueOf(n.script(ctx, getScript, key))
		n.expected = string(value)
		return value, 0, found, err
	}
	if _, err := harmless(n.ask(ctx, "WATCH", key)); err != nil {
		return nil, 0, false, err
	}
	value, found, err = n.Get(ctx, key)
	if err != nil {
		err = errors.Join(err, n.close()) // which also unwatches the key
	}
	return value, 0, found, err
}

// CompareAndSwap sets the watched key. If the key has changed since WATCH, that is not recorded as a conflict
// with the value that was read: the key may have changed before the read.
func (n *redisNode) CompareAndSwap(ctx context.Context, key string, _ uint64, value []byte) (version uint64, err error) {
	if n.compares {
		return 0, n.swapByScript(ctx, key, string(value))
	}
	answers, err := n.do(ctx, []string{"MULTI"}, []string{"SET", key, string(value)}, []string{"EXEC"})
	if err != nil {
		return 0, err
	}
	switch done := answers[2].(type) {
	case resp.Error:
		return 0, meaningOf(done)
	case nil:
		return 0, fmt.Errorf("%w: the key has changed since WATCH", kv.ErrBusy)
	}
	return 0, nil
}

// Increment adds to a counter.
func (n *redisNode) Increment(ctx context.Context, key string, delta int64) (int64, error) {
	var answer any
	var err error
	if by := strconv.FormatInt(delta, 10); n.scripted() {
		answer, err = n.script(ctx, incrementScript, key, by)
	} else {
		answer, err = n.ask(ctx, "INCRBY", key, by)
	}
	sum, _ := answer.(int64)
	return sum, err
}

// Set sets a key.
func (n *redisNode) Set(ctx context.Context, key string, value []byte) error {
	_, err := n.ask(ctx, "SET", key, string(value))
	return err
}

// SetMany sets keys.
func (n *redisNode) SetMany(ctx context.Context, pairs []kv.Pair) error {
	words := []string{"MSET"}
	for i := range pairs {
		words = append(words, pairs[i].Key, string(pairs[i].Value))
	}
	return n.writeMany(ctx, words)
}

// Delete deletes a key.
func (n *redisNode) Delete(ctx context.Context, key string) error {
	_, err := n.ask(ctx, "DEL", key)
	return err
}

// DeleteMany deletes keys.
func (n *redisNode) DeleteMany(ctx context.Context, keys []string) error {
	return n.writeMany(ctx, append([]string{"DEL"}, keys...))
}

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
	if unknown, ok := errors.AsType[resp.Error](err); ok && strings.HasPrefix(string(unknown), "NOSCRIPT") {
		return n.ask(ctx, append([]string{"EVAL", text, "1", key}, args...)...)
	}
	return answer, err
}

// swapByScript sets a key that has the expected value.
func (n *redisNode) swapByScript(ctx context.Context, key, value string) error {
	answer, err := n.script(ctx, swapScript, key, n.expected, value)
	if err == nil && answer == int64(0) {
		return fmt.Errorf("%w: the key has another value", kv.ErrConflict)
	}
	return err
}
