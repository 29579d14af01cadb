package records

import (
	"fmt"
	"strconv"
)

// etcdPage describes an etcd response. An export with --limit is complete only if further responses
// continue it.
type etcdPage struct {
	line         int
	pairs, count int  // the keys in the response, and in the requested range
	more         bool // the limit has cut the response short
}

// etcdPairs yields and counts the pairs of a response.
func (r *jsonReader) etcdPairs(o *object) error {
	return r.t.elements(func(int) error {
		o.pairs++
		return r.entry(false)
	})
}

// endEtcdPage checks a response whose pairs have been yielded.
func (r *jsonReader) endEtcdPage(o *object) error {
	page := etcdPage{line: o.line, pairs: o.pairs, more: o.has("more") && o.field("more").kind == 't'}
	if count := o.field("count"); count != nil {
		if !o.answer {
			return r.t.errorAt(o.line, "an etcd response without pairs, as with --count-only")
		}
		page.count, _ = strconv.Atoi(string(count.text)) // 0 means unknown
	}
	// A page may begin with the last key of the previous one.
	if left := r.page.count - r.page.pairs; r.page.more && page.count != left && page.count != left+1 {
		if err := r.asked.Refuse(Truncated, "%v, and the next response does not seem to continue it", r.page); err != nil {
			return r.t.errorAt(r.page.line, "%w", err)
		}
	}
	if !page.more && page.pairs < page.count {
		if err := r.asked.Refuse(Truncated, "%v", page); err != nil {
			return r.t.errorAt(page.line, "%w", err)
		}
	}
	r.page = page
	return nil
}

func (p etcdPage) String() string {
	if p.count <= p.pairs {
		return "the etcd response is incomplete"
	}
	return fmt.Sprintf("the etcd response has only %d of %d keys", p.pairs, p.count)
}

// checkLastEtcdPage returns an error if the input has ended although etcd had more keys.
func (r *jsonReader) checkLastEtcdPage() error {
	if !r.page.more || r.asked.Accepts(Truncated) {
		return nil
	}
	return r.t.errorAt(r.page.line, "%w", r.asked.Refuse(Truncated, "%v: export again without --limit", r.page))
}
