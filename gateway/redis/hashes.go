package redis

import (
	"strconv"

	"github.com/manykv/manykv/coordinator"
	"github.com/manykv/manykv/internal/resp"
	"github.com/manykv/manykv/kv"
)

var hashCommands = []command{
	{name: "hset", arity: -4, keys: oneKey, writes: true, creates: true, batched: anyArguments, act: setFields, summary: "Sets fields of a hash, and returns how many are new."},
	{name: "hmset", arity: -4, keys: oneKey, writes: true, creates: true, batched: anyArguments, act: setFields, summary: "Sets fields of a hash."},
	{name: "hsetnx", arity: 4, keys: oneKey, writes: true, act: integer(setFieldIfMissing), summary: "Sets a field that does not exist."},
	{name: "hdel", arity: -3, keys: oneKey, writes: true, deletes: true, batched: anyArguments, act: integer(deleteFields), summary: "Deletes fields, and the hash with its last field."},
	{name: "hincrby", arity: 4, keys: oneKey, writes: true, act: integer(incrementField), summary: "Adds to the number in a field."},
	{name: "hincrbyfloat", arity: 4, keys: oneKey, writes: true, act: incrementFloatField, summary: "Adds to the floating-point number in a field."},
	readsHash("hget", 3, getField, "Returns the value of a field."),
	readsHash("hmget", -3, getFields, "Returns the values of several fields."),
	readsHash("hgetall", 2, getAllFields, "Returns all fields with their values."),
	readsHash("hkeys", 2, getFieldNames, "Returns the names of all fields."),
	readsHash("hvals", 2, getFieldValues, "Returns the values of all fields."),
	readsHash("hlen", 2, func(h *fields, _ [][]byte, out *resp.Writer) { out.Integer(int64(h.count())) }, "Returns the number of fields."),
	readsHash("hexists", 3, func(h *fields, args [][]byte, out *resp.Writer) { out.Bool(h.find(args[2]) >= 0) }, "Returns whether a field exists."),
	readsHash("hstrlen", 3, func(h *fields, args [][]byte, out *resp.Writer) { out.Integer(int64(len(h.get(args[2])))) }, "Returns the length of a field's value."),
	{name: "hscan", arity: -3, keys: oneKey, needs: coordinator.WithValue, act: scanFields, summary: "Returns the fields that match a pattern, all in one page."},
}

// readsHash makes a command that replies from a hash.
func readsHash(name string, arity int, answer func(h *fields, args [][]byte, out *resp.Writer), summary string) command {
	return command{name: name, arity: arity, keys: oneKey, needs: coordinator.WithValue, summary: summary, act: func(p []*pair, args [][]byte, out *resp.Writer) error {
		h, err := p[0].hash()
		if err == nil {
			answer(h, args, out)
		}
		return err
	}}
}

func getField(h *fields, args [][]byte, out *resp.Writer) { h.answer(args[2], out) }

func getFields(h *fields, args [][]byte, out *resp.Writer) {
	out.Array(len(args) - 2)
	for _, name := range args[2:] {
		h.answer(name, out)
	}
}

func (h *fields) answer(name []byte, out *resp.Writer) {
	if value := h.get(name); value != nil {
		out.Bulk(value)
	} else {
		out.Null()
	}
}

func getAllFields(h *fields, _ [][]byte, out *resp.Writer) {
	out.Map(h.count())
	answerFields(h.all(), true, true, out)
}

func getFieldNames(h *fields, _ [][]byte, out *resp.Writer) {
	out.Array(h.count())
	answerFields(h.all(), true, false, out)
}

func getFieldValues(h *fields, _ [][]byte, out *resp.Writer) {
	out.Array(h.count())
	answerFields(h.all(), false, true, out)
}

func answerFields(all []kv.Field, names, values bool, out *resp.Writer) {
	for _, f := range all {
		if names {
			out.Bulk(f.Name)
		}
		if values {
			out.Bulk(f.Value)
		}
	}
}

// scanFields implements HSCAN. A hash is read as a whole, so its first page is also the last.
func scanFields(p []*pair, args [][]byte, out *resp.Writer) error {
	if _, err := strconv.ParseUint(string(args[2]), 10, 64); err != nil {
		return errCursor
	}
	h, err := p[0].hash()
	var o scanOptions
	if err == nil && p[0].exists() { // like Redis, it ignores the options otherwise
		o, err = parseScan(args[3:], "hscan")
	}
	if err != nil {
		return err
	}
	var found []kv.Field
	for _, f := range h.all() {
		if o.pattern == nil || string(o.pattern) == "*" || matches(o.pattern, f.Name) {
			found = append(found, f)
		}
	}
	out.Array(2)
	out.Text("0")
	out.Array(len(found) * int(2-oneIf(o.noValues)))
	answerFields(found, true, !o.noValues, out)
	return nil
}

func setFields(p []*pair, args [][]byte, out *resp.Writer) error {
	if len(args)%2 != 0 {
		return errArity(lower(args[0]))
	}
	h, err := p[0].hash()
	if err != nil {
		return err
	}
	added := int64(0)
	for i := 2; i < len(args); i += 2 {
		added += oneIf(h.set(args[i], args[i+1]))
	}
	if p[0].saveHash(h); len(args[0]) == len("hmset") {
		out.OK()
	} else {
		out.Integer(added)
	}
	return nil
}

func setFieldIfMissing(p []*pair, args [][]byte) (int64, error) {
	h, err := p[0].hash()
	if err != nil || h.find(args[2]) >= 0 {
		return 0, err
	}
	h.set(args[2], args[3])
	p[0].saveHash(h)
	return 1, nil
}

func deleteFields(p []*pair, args [][]byte) (deleted int64, err error) {
	h, err := p[0].hash()
	if err != nil {
		return 0, err
	}
	for _, name := range args[2:] {
		deleted += oneIf(h.remove(name))
	}
	if deleted > 0 {
		p[0].saveHash(h)
	}
	return deleted, nil
}

func incrementField(p []*pair, args [][]byte) (int64, error) {
	n, ok := resp.ParseInteger(args[3])
	if !ok {
		return 0, errNotInteger
	}
	h, err := p[0].hash()
	if err != nil {
		return 0, err
	}
	value := h.get(args[2])
	sum, err := addInteger(value, value != nil, n, resp.Error("ERR hash value is not an integer"))
	if err == nil {
		h.set(args[2], strconv.AppendInt(nil, sum, 10))
		p[0].saveHash(h)
	}
	return sum, err
}

func incrementFloatField(p []*pair, args [][]byte, out *resp.Writer) error {
	n, ok := parseFloat(args[3])
	switch {
	case !ok:
		return errNotFloat
	case n.IsInf():
		return resp.Error("ERR value is NaN or Infinity")
	}
	h, err := p[0].hash()
	if err != nil {
		return err
	}
	value := h.get(args[2])
	sum, err := addFloat(value, value != nil, n, resp.Error("ERR hash value is not a float"))
	if err == nil {
		h.set(args[2], sum)
		p[0].saveHash(h)
		out.Bulk(sum)
	}
	return err
}
