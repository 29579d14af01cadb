package httpapi

import "reflect"

// The console sends a batch as its user typed it, and shows a row for each key. The responses to batches don't name
// their keys, so it asks for them with :parse. A second parser in the page would disagree with this one.

var asPairs = &parameter{name: "pairs", kind: reflect.Bool, says: "Read the body as set-many does, instead of as a list of keys."}

// parsedKey is an element of the response to :parse.
type parsedKey struct {
	Key     string `json:"key"`
	Expired bool   `json:"expired,omitempty"` // set-many would delete the key
}

// parseBatch responds with the keys of a body in order, without its nulls. It reads and writes no pairs.
func parseBatch(c *request) (err error) {
	b := c.body(int64(c.h.cfg.Limits.BatchBytes))
	defer b.done()
	var keys keyList
	var expired []bool
	if c.flag(asPairs.name) {
		keys, expired, err = b.keysOfPairs()
	} else {
		keys, err = b.keys(false)
	}
	if err != nil {
		return err
	}
	out := &list{c: c}
	out.begin()
	done := 0
	for some := range keys.chunks(c.h.cfg.Limits.BatchKeys) {
		err := out.add(len(some), func(i int) any {
			return parsedKey{Key: some[i], Expired: done+i < len(expired) && expired[done+i]}
		})
		if err != nil {
			return err
		}
		done += len(some)
	}
	return out.end()
}

// keysOfPairs reads and checks all pairs of a body. It returns their keys, and whether each has already expired.
func (b *body) keysOfPairs() (keys keyList, expired []bool, err error) {
	in, err := b.open()
	if err != nil {
		return keys, nil, err
	}
	u := upload{c: b.c, body: b}
	for record, err := range u.pairs(in) {
		if err != nil {
			return keys, nil, err
		}
		keys.add(record.Key)
		expired = append(expired, u.hasExpired(&record.Record))
	}
	return keys, expired, nil
}
