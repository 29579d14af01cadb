package redis

import (
	"github.com/manykv/manykv/internal/resp"
)

var keyCommands = []command{
	{name: "del", arity: -2, keys: allKeys, writes: true, deletes: true, batched: anyArguments, act: counting((*pair).remove), blind: removeBlindly, summary: "Deletes keys."},
	{name: "unlink", arity: -2, keys: allKeys, writes: true, deletes: true, batched: anyArguments, act: counting((*pair).remove), blind: removeBlindly, summary: "Deletes keys."},
	{name: "exists", arity: -2, keys: allKeys, act: counting((*pair).exists), summary: "Returns how many of the keys exist."},
	{name: "touch", arity: -2, keys: allKeys, act: counting((*pair).exists), summary: "Returns how many of the keys exist."},
	{name: "type", arity: 2, keys: oneKey, act: typeOf, summary: "Returns the type of a value: string or hash."},
	{name: "rename", arity: 3, keys: twoKeys, writes: true, act: rename, summary: "Renames a key within its slot."},
	{name: "renamenx", arity: 3, keys: twoKeys, writes: true, act: rename, summary: "Renames a key within its slot if the new name is free."},
	{name: "copy", arity: -3, keys: twoKeys, writes: true, act: integer(copyKey), summary: "Copies a key within its slot."},
}

func removeBlindly([][]byte) blindWrite { return blindWrite{kind: removesKeys} }

// integer makes a command that replies with the number returned by a function.
func integer(of func(p []*pair, args [][]byte) (int64, error)) func(p []*pair, args [][]byte, out *resp.Writer) error {
	return func(p []*pair, args [][]byte, out *resp.Writer) error {
		n, err := of(p, args)
		if err == nil {
			out.Integer(n)
		}
		return err
	}
}

// oneIf returns the reply of Redis to a yes-or-no question.
func oneIf(is bool) int64 {
	if is {
		return 1
	}
	return 0
}

// counting makes a command that replies with the number of keys for which does returns true.
func counting(does func(*pair) bool) func(p []*pair, args [][]byte, out *resp.Writer) error {
	return integer(func(p []*pair, _ [][]byte) (n int64, err error) {
		for _, p := range p {
			n += oneIf(does(p))
		}
		return n, nil
	})
}

func typeOf(p []*pair, _ [][]byte, out *resp.Writer) error {
	if p[0].exists() {
		out.Simple(p[0].now.Type.String())
	} else {
		out.Simple("none")
	}
	return nil
}

func rename(p []*pair, args [][]byte, out *resp.Writer) error {
	from, to := p[0], p[1]
	free := len(args[0]) == len("renamenx")
	switch {
	case !from.exists():
		return errNoKey
	case free && to.exists():
		out.Bool(false)
		return nil
	case from != to:
		to.assign(from)
		from.remove()
	}
	if free {
		out.Bool(true)
	} else {
		out.OK()
	}
	return nil
}

func copyKey(p []*pair, args [][]byte) (int64, error) {
	replaces := false
	for rest := args[3:]; len(rest) > 0; rest = rest[1:] {
		switch {
		case lower(rest[0]) == "replace":
			replaces = true
		case lower(rest[0]) == "db" && len(rest) > 1:
			if _, ok := resp.ParseInteger(rest[1]); !ok {
				return 0, errNotInteger
			}
			return 0, resp.Error("ERR COPY to another database is not possible: use GET and SET")
		default:
			return 0, errSyntax
		}
	}
	from, to := p[0], p[1]
	if from == to {
		return 0, resp.Error("ERR source and destination objects are the same")
	}
	done := from.exists() && (replaces || !to.exists())
	if done {
		to.assign(from)
	}
	return oneIf(done), nil
}
