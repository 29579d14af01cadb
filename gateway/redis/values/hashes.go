package values

import (
	"strconv"

	"github.com/manykv/manykv/internal/resp"
	"github.com/manykv/manykv/kv"
)

// GetField implements HGET.
func GetField(h *Hash, args [][]byte, out *resp.Writer) { h.answer(args[2], out) }

// GetFields implements HMGET.
func GetFields(h *Hash, args [][]byte, out *resp.Writer) {
	out.Array(len(args) - 2)
	for _, name := range args[2:] {
		h.answer(name, out)
	}
}

// CountFields implements HLEN.
func CountFields(h *Hash, _ [][]byte, out *resp.Writer) { out.Integer(int64(h.count())) }

// HasField implements HEXISTS.
func HasField(h *Hash, args [][]byte, out *resp.Writer) { out.Bool(h.find(args[2]) >= 0) }

// FieldLength implements HSTRLEN.
func FieldLength(h *Hash, args [][]byte, out *resp.Writer) { out.Integer(int64(len(h.get(args[2])))) }

func (h *Hash) answer(name []byte, out *resp.Writer) {
	if value := h.get(name); value != nil {
		out.Bulk(value)
	} else {
		out.Null()
	}
}

// GetAllFields implements HGETALL.
func GetAllFields(h *Hash, _ [][]byte, out *resp.Writer) {
	out.Map(h.count())
	answerFields(h.all(), true, true, out)
}

// GetFieldNames implements HKEYS.
func GetFieldNames(h *Hash, _ [][]byte, out *resp.Writer) {
	out.Array(h.count())
	answerFields(h.all(), true, false, out)
}

// GetFieldValues implements HVALS.
func GetFieldValues(h *Hash, _ [][]byte, out *resp.Writer) {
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

// ScanFields implements HSCAN. A hash is read as a whole, so its first page is also the last.
func ScanFields(p []*Pair, args [][]byte, out *resp.Writer) error {
	if _, err := strconv.ParseUint(string(args[2]), 10, 64); err != nil {
		return ErrCursor
	}
	h, err := p[0].Hash()
	var o ScanOptions
	if err == nil && p[0].exists() { // like Redis, it ignores the options otherwise
		o, err = ParseScan(args[3:], "hscan")
	}
	if err != nil {
		return err
	}
	var found []kv.Field
	for _, f := range h.all() {
		if o.Pattern == nil || string(o.Pattern) == "*" || Matches(o.Pattern, f.Name) {
			found = append(found, f)
		}
	}
	out.Array(2)
	out.Text("0")
	out.Array(len(found) * int(2-oneIf(o.noValues)))
	answerFields(found, true, !o.noValues, out)
	return nil
}

// SetFields implements HSET.
func SetFields(p []*Pair, args [][]byte) (added int64, err error) {
	if len(args)%2 != 0 {
		return 0, ErrArity(Lower(args[0]))
	}
	h, err := p[0].Hash()
	if err != nil {
		return 0, err
	}
	for i := 2; i < len(args); i += 2 {
		added += oneIf(h.set(args[i], args[i+1]))
	}
	p[0].saveHash(h)
	return added, nil
}

// SetFieldsThenOK implements HMSET.
func SetFieldsThenOK(p []*Pair, args [][]byte, out *resp.Writer) error {
	_, err := SetFields(p, args)
	if err == nil {
		out.OK()
	}
	return err
}

// SetFieldIfMissing implements HSETNX.
func SetFieldIfMissing(p []*Pair, args [][]byte) (int64, error) {
	h, err := p[0].Hash()
	if err != nil || h.find(args[2]) >= 0 {
		return 0, err
	}
	h.set(args[2], args[3])
	p[0].saveHash(h)
	return 1, nil
}

// DeleteFields implements HDEL.
func DeleteFields(p []*Pair, args [][]byte) (deleted int64, err error) {
	h, err := p[0].Hash()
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

// IncrementField implements HINCRBY.
func IncrementField(p []*Pair, args [][]byte) (int64, error) {
	n, ok := resp.ParseInteger(args[3])
	if !ok {
		return 0, ErrNotInteger
	}
	h, err := p[0].Hash()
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

// IncrementFloatField implements HINCRBYFLOAT.
func IncrementFloatField(p []*Pair, args [][]byte, out *resp.Writer) error {
	n, ok := parseFloat(args[3])
	switch {
	case !ok:
		return errNotFloat
	case n.IsInf():
		return resp.Error("ERR value is NaN or Infinity")
	}
	h, err := p[0].Hash()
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
