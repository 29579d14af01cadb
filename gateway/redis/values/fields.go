package values

import (
	"bytes"
	"slices"

	"github.com/manykv/manykv/internal/resp"
	"github.com/manykv/manykv/kv"
)

// fewSearches is how often the fields of a hash are searched one by one before they get an index.
const fewSearches = 16

// Hash is a hash while commands use it. The fields stay in the order in which they were added, as in a small hash
// of Redis.
type Hash struct {
	list     []kv.Field // Value is nil if the field has been deleted
	deleted  int
	index    map[string]int // positions in list; may be nil
	searches int
}

// Hash returns the pair's hash, which is empty if the pair does not exist. After changing it, call saveHash.
func (p *Pair) Hash() (*Hash, error) {
	switch {
	case !p.exists():
		return new(Hash), nil
	case p.State.Type != kv.TypeHash:
		return nil, ErrWrongType
	case p.parsed == nil:
		list, err := kv.DecodeHash(p.State.Value)
		if err != nil {
			return nil, resp.Error("ERR " + err.Error())
		}
		p.parsed = &Hash{list: list}
	}
	return p.parsed, nil
}

// saveHash makes a hash the pair's value, and keeps the expiry. The hash is encoded only once, when it is committed.
func (p *Pair) saveHash(h *Hash) {
	if h.count() == 0 {
		p.Remove()
		return
	}
	p.Replace(nil)
	p.State.Type, p.parsed = kv.TypeHash, h
}

func (h *Hash) count() int { return len(h.list) - h.deleted }

// find returns the position of a field, or -1.
func (h *Hash) find(name []byte) int {
	h.searches++
	if h.index == nil && min(h.searches, len(h.list)) > fewSearches {
		h.index = make(map[string]int, len(h.list))
		for i, f := range h.list {
			if f.Value != nil {
				h.index[string(f.Name)] = i
			}
		}
	}
	if h.index == nil {
		return slices.IndexFunc(h.list, func(f kv.Field) bool { return f.Value != nil && bytes.Equal(f.Name, name) })
	}
	if i, ok := h.index[string(name)]; ok {
		return i
	}
	return -1
}

// get returns the value of a field, or nil if there is no such field.
func (h *Hash) get(name []byte) []byte {
	if i := h.find(name); i >= 0 {
		return h.list[i].Value
	}
	return nil
}

// set sets a field, and reports whether it is new.
func (h *Hash) set(name, value []byte) (added bool) {
	if value == nil {
		value = []byte{}
	}
	if i := h.find(name); i >= 0 {
		h.list[i].Value = value
		return false
	}
	if h.index != nil {
		h.index[string(name)] = len(h.list)
	}
	h.list = append(h.list, kv.Field{Name: name, Value: value})
	return true
}

// remove deletes a field. It returns false if there is none.
func (h *Hash) remove(name []byte) bool {
	i := h.find(name)
	if i >= 0 {
		h.list[i].Value, h.deleted = nil, h.deleted+1
		delete(h.index, string(name))
	}
	return i >= 0
}

// all returns the fields.
func (h *Hash) all() []kv.Field {
	if h.deleted > 0 {
		h.list = slices.DeleteFunc(h.list, func(f kv.Field) bool { return f.Value == nil })
		h.deleted = 0
		h.index = nil
		h.searches = 0
	}
	return h.list
}

func (h *Hash) encode() []byte { return kv.AppendHash(nil, h.all()) }
