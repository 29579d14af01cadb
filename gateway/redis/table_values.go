package redis

import (
	"github.com/manykv/manykv/coordinator"
	"github.com/manykv/manykv/gateway/redis/values"
	"github.com/manykv/manykv/internal/resp"
)

// This file lists the commands that package values implements.

var stringCommands = []command{
	{name: "get", arity: 2, keys: oneKey, needs: coordinator.WithValue, act: values.Get, summary: "Returns the value of a key."},
	{name: "set", arity: -3, keys: oneKey, writes: true, act: values.Set, blind: values.SetBlindly, summary: "Sets the value of a key."},
	{name: "setnx", arity: 3, keys: oneKey, writes: true, act: integer(values.SetManyIfMissing), summary: "Sets the value of a key that does not exist."},
	{
		name: "setex", arity: 4, keys: oneKey, writes: true,
		act: values.SetFor("setex", values.Seconds), blind: values.SetForBlindly("setex", values.Seconds),
		summary: "Sets a value that expires after a number of seconds.",
	},
	{
		name: "psetex", arity: 4, keys: oneKey, writes: true,
		act: values.SetFor("psetex", values.Milliseconds), blind: values.SetForBlindly("psetex", values.Milliseconds),
		summary: "Sets a value that expires after a number of milliseconds.",
	},
	{name: "getset", arity: 3, keys: oneKey, writes: true, act: values.GetSet, summary: "Sets a value and returns the previous one."},
	{name: "getdel", arity: 2, keys: oneKey, writes: true, deletes: true, act: values.GetDelete, summary: "Returns a value and deletes its key."},
	{name: "delifeq", arity: 3, keys: oneKey, writes: true, deletes: true, act: integer(values.DeleteIfEqual), summary: "Deletes a key if it has the given value."},
	{name: "delex", arity: -2, keys: oneKey, writes: true, deletes: true, act: integer(values.DeleteIf), summary: "Deletes a key, optionally only if it has or lacks the given value."},
	{name: "getex", arity: -2, keys: oneKey, writes: true, act: values.GetAndExpire, summary: "Returns a value and sets or removes its expiry."},
	{name: "mget", arity: -2, keys: allKeys, needs: coordinator.WithValue, act: values.GetMany, summary: "Returns the values of several keys."},
	{name: "mset", arity: -3, keys: keyPairs, writes: true, act: values.SetMany, blind: values.SetManyBlindly, summary: "Sets the values of several keys."},
	{
		name: "msetex", arity: -4, keys: countedPairs, writes: true, act: integer(values.SetManyFor), blind: values.SetManyForBlindly,
		summary: "Sets several values with the same expiry.",
	},
	{name: "msetnx", arity: -3, keys: keyPairs, writes: true, act: integer(values.SetManyIfMissing), summary: "Sets several keys if none of them exists."},
	{name: "append", arity: 3, keys: oneKey, writes: true, act: integer(values.Append), summary: "Appends to a value."},
	{name: "strlen", arity: 2, keys: oneKey, needs: coordinator.WithValue, act: integer(values.Length), summary: "Returns the length of a value."},
	{name: "getrange", arity: 4, keys: oneKey, needs: coordinator.WithValue, act: values.GetRange, summary: "Returns part of a value."},
	{name: "substr", arity: 4, keys: oneKey, needs: coordinator.WithValue, act: values.GetRange, summary: "Returns part of a value. This is the old name of GETRANGE."},
	{name: "lcs", arity: -3, keys: twoKeys, needs: coordinator.WithValue, act: values.CommonSubsequence, summary: "Finds the longest common subsequence of two values."},
	{name: "setrange", arity: 4, keys: oneKey, writes: true, act: integer(values.SetRange), summary: "Overwrites part of a value."},
}

var numberCommands = []command{
	{name: "incr", arity: 2, keys: oneKey, writes: true, act: integer(values.Increment), blind: values.IncrementBlindly, summary: "Adds 1 to a number."},
	{name: "decr", arity: 2, keys: oneKey, writes: true, act: integer(values.Decrement), blind: values.DecrementBlindly, summary: "Subtracts 1 from a number."},
	{name: "incrby", arity: 3, keys: oneKey, writes: true, act: integer(values.Increment), blind: values.IncrementBlindly, summary: "Adds to a number."},
	{name: "decrby", arity: 3, keys: oneKey, writes: true, act: integer(values.Decrement), blind: values.DecrementBlindly, summary: "Subtracts from a number."},
	{name: "incrbyfloat", arity: 3, keys: oneKey, writes: true, act: values.IncrementFloat, summary: "Adds to a floating-point number."},
}

var bitCommands = []command{
	{name: "setbit", arity: 4, keys: oneKey, writes: true, act: integer(values.SetBit), summary: "Sets a bit of a value and returns its previous state."},
	{name: "getbit", arity: 3, keys: oneKey, needs: coordinator.WithValue, act: integer(values.GetBit), summary: "Returns a bit of a value."},
	{name: "bitcount", arity: -2, keys: oneKey, needs: coordinator.WithValue, act: integer(values.CountBits), summary: "Counts the bits of a value that are 1."},
	{name: "bitpos", arity: -3, keys: oneKey, needs: coordinator.WithValue, act: integer(values.FindBit), summary: "Returns the position of the first 0 or 1 bit."},
}

var hashCommands = []command{
	{name: "hset", arity: -4, keys: oneKey, writes: true, act: integer(values.SetFields), summary: "Sets fields of a hash, and returns how many are new."},
	{name: "hmset", arity: -4, keys: oneKey, writes: true, act: values.SetFieldsThenOK, summary: "Sets fields of a hash."},
	{name: "hsetnx", arity: 4, keys: oneKey, writes: true, act: integer(values.SetFieldIfMissing), summary: "Sets a field that does not exist."},
	{name: "hdel", arity: -3, keys: oneKey, writes: true, deletes: true, act: integer(values.DeleteFields), summary: "Deletes fields, and the hash with its last field."},
	{name: "hincrby", arity: 4, keys: oneKey, writes: true, act: integer(values.IncrementField), summary: "Adds to the number in a field."},
	{name: "hincrbyfloat", arity: 4, keys: oneKey, writes: true, act: values.IncrementFloatField, summary: "Adds to the floating-point number in a field."},
	readsHash("hget", 3, values.GetField, "Returns the value of a field."),
	readsHash("hmget", -3, values.GetFields, "Returns the values of several fields."),
	readsHash("hgetall", 2, values.GetAllFields, "Returns all fields with their values."),
	readsHash("hkeys", 2, values.GetFieldNames, "Returns the names of all fields."),
	readsHash("hvals", 2, values.GetFieldValues, "Returns the values of all fields."),
	readsHash("hlen", 2, values.CountFields, "Returns the number of fields."),
	readsHash("hexists", 3, values.HasField, "Returns whether a field exists."),
	readsHash("hstrlen", 3, values.FieldLength, "Returns the length of a field's value."),
	{name: "hrandfield", arity: -2, keys: oneKey, needs: coordinator.WithValue, act: values.GetRandomFields, summary: "Returns random fields, optionally with their values."},
	{name: "hscan", arity: -3, keys: oneKey, needs: coordinator.WithValue, act: values.ScanFields, summary: "Returns the fields that match a pattern, all in one page."},
}

var expiryCommands = []command{
	{name: "expire", arity: -3, keys: oneKey, writes: true, act: integer(values.Expire("expire", values.Seconds)), summary: "Makes a key expire after a number of seconds."},
	{name: "pexpire", arity: -3, keys: oneKey, writes: true, act: integer(values.Expire("pexpire", values.Milliseconds)), summary: "Makes a key expire after a number of milliseconds."},
	{name: "expireat", arity: -3, keys: oneKey, writes: true, act: integer(values.Expire("expireat", values.UnixSeconds)), summary: "Makes a key expire at a Unix time in seconds."},
	{name: "pexpireat", arity: -3, keys: oneKey, writes: true, act: integer(values.Expire("pexpireat", values.UnixMilliseconds)), summary: "Makes a key expire at a Unix time in milliseconds."},
	{name: "ttl", arity: 2, keys: oneKey, needs: coordinator.WithTTL, act: integer(values.TimeLeft(values.Seconds)), summary: "Returns the seconds until a key expires."},
	{name: "pttl", arity: 2, keys: oneKey, needs: coordinator.WithTTL, act: integer(values.TimeLeft(values.Milliseconds)), summary: "Returns the milliseconds until a key expires."},
	{name: "expiretime", arity: 2, keys: oneKey, needs: coordinator.WithTTL, act: integer(values.TimeLeft(values.UnixSeconds)), summary: "Returns the Unix time in seconds at which a key expires."},
	{name: "pexpiretime", arity: 2, keys: oneKey, needs: coordinator.WithTTL, act: integer(values.TimeLeft(values.UnixMilliseconds)), summary: "Returns the Unix time in milliseconds at which a key expires."},
	{name: "persist", arity: 2, keys: oneKey, writes: true, act: integer(values.Persist), summary: "Removes the expiry of a key."},
}

var keyCommands = []command{
	{name: "del", arity: -2, keys: allKeys, writes: true, deletes: true, act: integer(values.Delete), blind: values.DeleteBlindly, summary: "Deletes keys."},
	{name: "unlink", arity: -2, keys: allKeys, writes: true, deletes: true, act: integer(values.Delete), blind: values.DeleteBlindly, summary: "Deletes keys."},
	{name: "exists", arity: -2, keys: allKeys, act: integer(values.CountExisting), summary: "Returns how many of the keys exist."},
	{name: "touch", arity: -2, keys: allKeys, act: integer(values.CountExisting), summary: "Returns how many of the keys exist."},
	{name: "type", arity: 2, keys: oneKey, act: values.TypeOf, summary: "Returns the type of a value: string or hash."},
	{name: "rename", arity: 3, keys: twoKeys, writes: true, act: values.Rename, summary: "Renames a key."},
	{name: "renamenx", arity: 3, keys: twoKeys, writes: true, act: integer(values.RenameIfFree), summary: "Renames a key if the new name is free."},
	{name: "copy", arity: -3, keys: twoKeys, writes: true, act: integer(values.Copy), summary: "Copies a key."},
}

// integer makes a command that replies with the number returned by a function.
func integer(of func(p []*values.Pair, args [][]byte) (int64, error)) func(p []*values.Pair, args [][]byte, out *resp.Writer) error {
	return func(p []*values.Pair, args [][]byte, out *resp.Writer) error {
		n, err := of(p, args)
		if err == nil {
			out.Integer(n)
		}
		return err
	}
}

// readsHash makes a command that replies from a hash.
func readsHash(name string, arity int, answer func(h *values.Hash, args [][]byte, out *resp.Writer), summary string) command {
	return command{name: name, arity: arity, keys: oneKey, needs: coordinator.WithValue, summary: summary, act: func(p []*values.Pair, args [][]byte, out *resp.Writer) error {
		h, err := p[0].Hash()
		if err == nil {
			answer(h, args, out)
		}
		return err
	}}
}
