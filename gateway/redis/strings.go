package redis

import (
	"time"

	"github.com/manykv/manykv/coordinator"
	"github.com/manykv/manykv/internal/resp"
	"github.com/manykv/manykv/kv"
)

var stringCommands = []command{
	{name: "get", arity: 2, keys: oneKey, needs: coordinator.WithValue, act: get, summary: "Returns the value of a key."},
	{name: "set", arity: -3, keys: oneKey, writes: true, batched: isUnconditional, act: set, blind: setBlindly, summary: "Sets the value of a key."},
	{name: "setnx", arity: 3, keys: oneKey, writes: true, act: integer(setManyIfMissing), summary: "Sets the value of a key that does not exist."},
	{name: "setex", arity: 4, keys: oneKey, writes: true, batched: anyArguments, act: setFor, blind: setForBlindly, summary: "Sets a value that expires after a number of seconds."},
	{name: "psetex", arity: 4, keys: oneKey, writes: true, batched: anyArguments, act: setFor, blind: setForBlindly, summary: "Sets a value that expires after a number of milliseconds."},
	{name: "getset", arity: 3, keys: oneKey, writes: true, act: getSet, summary: "Sets a value and returns the previous one."},
	{name: "getdel", arity: 2, keys: oneKey, writes: true, deletes: true, act: getDelete, summary: "Returns a value and deletes its key."},
	{name: "delifeq", arity: 3, keys: oneKey, writes: true, deletes: true, act: integer(deleteIfEqual), summary: "Deletes a key if it has the given value."},
	{name: "delex", arity: -2, keys: oneKey, writes: true, deletes: true, act: integer(deleteIf), summary: "Deletes a key, optionally only if it has or lacks the given value."},
	{name: "getex", arity: -2, keys: oneKey, writes: true, act: getAndExpire, summary: "Returns a value and sets or removes its expiry."},
	{name: "mget", arity: -2, keys: allKeys, needs: coordinator.WithValue, act: getMany, summary: "Returns the values of several keys."},
	{name: "mset", arity: -3, keys: keyPairs, writes: true, batched: anyArguments, act: setMany, blind: setManyBlindly, summary: "Sets the values of several keys."},
	{
		name: "msetex", arity: -4, keys: countedPairs, writes: true, act: integer(setManyFor), blind: setManyForBlindly,
		batched: func(args [][]byte) bool { return setManyForBlindly(args).kind == setsPairs }, summary: "Sets several values with the same expiry.",
	},
	{name: "msetnx", arity: -3, keys: keyPairs, writes: true, act: integer(setManyIfMissing), summary: "Sets several keys of one slot if none of them exists."},
	{name: "append", arity: 3, keys: oneKey, writes: true, act: integer(appendValue), summary: "Appends to a value."},
	{name: "strlen", arity: 2, keys: oneKey, needs: coordinator.WithValue, act: integer(valueLength), summary: "Returns the length of a value."},
	{name: "getrange", arity: 4, keys: oneKey, needs: coordinator.WithValue, act: getRange, summary: "Returns part of a value."},
	{name: "substr", arity: 4, keys: oneKey, needs: coordinator.WithValue, act: getRange, summary: "Returns part of a value. This is the old name of GETRANGE."},
	{name: "lcs", arity: -3, keys: twoKeys, needs: coordinator.WithValue, act: commonSubsequence, summary: "Finds the longest common subsequence of two values."},
	{name: "setrange", arity: 4, keys: oneKey, writes: true, act: integer(setRange), summary: "Overwrites part of a value."},
}

// answer replies with the pair's string, or returns errWrongType.
func (p *pair) answer(out *resp.Writer) error {
	_, err := p.text()
	if err == nil {
		p.answerString(out)
	}
	return err
}

// answerString replies with the pair's string, or with null if it has none.
func (p *pair) answerString(out *resp.Writer) {
	if value, err := p.text(); err == nil && p.exists() {
		out.Bulk(value)
	} else {
		out.Null()
	}
}

func get(p []*pair, _ [][]byte, out *resp.Writer) error { return p[0].answer(out) }

func getMany(p []*pair, _ [][]byte, out *resp.Writer) error {
	out.Array(len(p))
	for _, p := range p {
		p.answerString(out)
	}
	return nil
}

// isUnconditional reports whether SET has no condition and does not return the previous value.
func isUnconditional(args [][]byte) bool {
	o, _ := parseSet(args[3:], setOptions)
	return o.only.kind == always && !o.get
}

func setBlindly(args [][]byte) blindWrite {
	if len(args) == 3 {
		return blindWrite{kind: setsPairs, first: 2, reply: replyOK}
	}
	o, err := parseSet(args[3:], setOptions)
	if err != nil || o.only.kind != always || o.get || o.keep {
		return blindWrite{}
	}
	ttl, err := o.expiry.ttl("set", time.Now())
	if err != nil || ttl <= 0 {
		return blindWrite{}
	}
	return blindWrite{kind: setsPairs, first: 2, ttl: ttl, reply: replyOK}
}

func set(p []*pair, args [][]byte, out *resp.Writer) error {
	o, err := parseSet(args[3:], setOptions)
	if err != nil {
		return err
	}
	ttl, err := o.expiry.ttl("set", time.Now())
	if err != nil {
		return err
	}
	holds, err := o.only.holds(p[0])
	if err == nil && o.get {
		err = p[0].answer(out)
	}
	switch {
	case err != nil:
		return err
	case holds:
		o.store(p[0], args[2], ttl)
	}
	switch {
	case o.get:
	case holds:
		out.OK()
	default:
		out.Null()
	}
	return nil
}

// store sets a pair with the expiry that the options ask for.
func (o *options) store(p *pair, value []byte, ttl time.Duration) {
	switch {
	case o.keep:
		p.replace(value)
	case ttl < 0: // it has already expired
		p.erase()
	default:
		p.set(value, ttl)
	}
}

// setForTTL parses the time in SETEX and PSETEX.
func setForTTL(args [][]byte) (time.Duration, error) {
	end := expiry{value: args[2], seconds: len(args[0]) == len("setex")}
	return end.ttl(lower(args[0]), time.Now())
}

func setForBlindly(args [][]byte) blindWrite {
	ttl, err := setForTTL(args)
	if err != nil {
		return blindWrite{}
	}
	return blindWrite{kind: setsPairs, first: 3, ttl: ttl, reply: replyOK}
}

func setFor(p []*pair, args [][]byte, out *resp.Writer) error {
	ttl, err := setForTTL(args)
	if err != nil {
		return err
	}
	p[0].set(args[3], ttl)
	out.OK()
	return nil
}

func getSet(p []*pair, args [][]byte, out *resp.Writer) error {
	err := p[0].answer(out)
	if err == nil {
		p[0].set(args[2], 0)
	}
	return err
}

func getDelete(p []*pair, _ [][]byte, out *resp.Writer) error {
	err := p[0].answer(out)
	if err == nil {
		p[0].remove()
	}
	return err
}

func deleteIfEqual(p []*pair, args [][]byte) (int64, error) {
	holds, err := condition{ifEqual, args[2]}.holds(p[0])
	return oneIf(holds && p[0].remove()), err
}

// deleteIf implements DELEX. Like Redis, it validates the condition only if the key exists.
func deleteIf(p []*pair, args [][]byte) (int64, error) {
	var only condition
	switch {
	case !p[0].exists(), len(args) == 2:
	case len(args) != 4:
		return 0, errArity("delex")
	case isDigest(lower(args[2])):
		return 0, errDigests
	case !only.parse(lower(args[2]), args[3:]) || !only.kind.compares():
		return 0, resp.Error("ERR Invalid condition. Use IFEQ or IFNE")
	}
	holds, err := only.holds(p[0])
	return oneIf(holds && p[0].remove()), err
}

func getAndExpire(p []*pair, args [][]byte, out *resp.Writer) error {
	o, err := parseSet(args[2:], getexOptions)
	if err != nil {
		return err
	}
	if !p[0].exists() {
		out.Null()
		return nil
	}
	if _, err := p[0].text(); err != nil {
		return err
	}
	ttl, err := o.expiry.ttl("getex", time.Now())
	if err != nil {
		return err
	}
	p[0].answerString(out)
	switch {
	case ttl < 0:
		p[0].remove()
	case ttl > 0, o.persist && p[0].left() > 0:
		p[0].end(ttl)
	}
	return nil
}

func setManyBlindly([][]byte) blindWrite {
	return blindWrite{kind: setsPairs, first: 2, reply: replyOK}
}

func setMany(p []*pair, args [][]byte, out *resp.Writer) error {
	for i, p := range p {
		p.set(args[2*i+2], 0)
	}
	out.OK()
	return nil
}

// setManyIfMissing implements SETNX and MSETNX.
func setManyIfMissing(p []*pair, args [][]byte) (int64, error) {
	for _, p := range p {
		if p.exists() {
			return 0, nil
		}
	}
	for i, p := range p {
		p.set(args[2*i+2], 0)
	}
	return 1, nil
}

// parseSetMany parses MSETEX numkeys key value … [NX | XX] [EX | PX | EXAT | PXAT | KEEPTTL].
func parseSetMany(args [][]byte) (o options, ttl time.Duration, err error) {
	n, ok := resp.ParseInteger(args[1])
	switch {
	case !ok || n <= 0:
		return o, 0, resp.Error("ERR invalid numkeys value")
	case n > int64(len(args)-2)/2:
		return o, 0, resp.Error("ERR wrong number of key-value pairs")
	}
	if o, err = parseSet(args[2+2*n:], setOptions); err != nil || o.get || o.only.kind.compares() {
		return o, 0, errSyntax
	}
	ttl, err = o.expiry.ttl("msetex", time.Now())
	return o, ttl, err
}

func setManyForBlindly(args [][]byte) blindWrite {
	o, ttl, err := parseSetMany(args)
	if err != nil || ttl < 0 || o.only.kind != always || o.keep {
		return blindWrite{}
	}
	return blindWrite{kind: setsPairs, first: 3, ttl: ttl, reply: replyOne}
}

func setManyFor(p []*pair, args [][]byte) (int64, error) {
	o, ttl, err := parseSetMany(args)
	if err != nil {
		return 0, err
	}
	for _, p := range p {
		if holds, err := o.only.holds(p); !holds {
			return 0, err
		}
	}
	for i, p := range p {
		o.store(p, args[2*i+3], ttl)
	}
	return 1, nil
}

func appendValue(p []*pair, args [][]byte) (int64, error) {
	old, err := p[0].text()
	size := len(old) + len(args[2])
	switch {
	case err != nil:
		return 0, err
	case size > kv.MaxValueBytes:
		return 0, errTooLong
	}
	copy(p[0].edit(size)[len(old):], args[2])
	return int64(size), nil
}

func valueLength(p []*pair, _ [][]byte) (int64, error) {
	value, err := p[0].text()
	return int64(len(value)), err
}

func getRange(p []*pair, args [][]byte, out *resp.Writer) error {
	from, ok := resp.ParseInteger(args[2])
	to, also := resp.ParseInteger(args[3])
	if !ok || !also {
		return errNotInteger
	}
	value, err := p[0].text()
	if err != nil {
		return err
	}
	first, last := clamp(from, to, int64(len(value)))
	if first > last || reversed(from, to) {
		out.Text("")
	} else {
		out.Bulk(value[first : last+1])
	}
	return nil
}

// clamp limits a range to a size and returns its first and last position; first > last if it is empty. Negative
// positions count from the end.
func clamp(from, to, size int64) (first, last int64) {
	if from < 0 {
		from = max(from+size, 0)
	}
	if to < 0 {
		to = max(to+size, 0)
	}
	return min(from, size), min(to, size-1)
}

// reversed reports whether a range with two negative positions ends before it begins. GETRANGE and BITCOUNT treat it
// as empty, even if clamp moves both positions to the first one.
func reversed(from, to int64) bool { return from < 0 && to < 0 && from > to }

func setRange(p []*pair, args [][]byte) (int64, error) {
	offset, ok := resp.ParseInteger(args[2])
	switch {
	case !ok:
		return 0, errNotInteger
	case offset < 0:
		return 0, resp.Error("ERR offset is out of range")
	}
	old, err := p[0].text()
	part := args[3]
	if len(part) == 0 || err != nil {
		return int64(len(old)), err
	}
	if offset > kv.MaxValueBytes-int64(len(part)) {
		return 0, errTooLong
	}
	value := p[0].edit(int(offset) + len(part))
	copy(value[offset:], part)
	return int64(len(value)), nil
}
