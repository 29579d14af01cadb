package values

import (
	"time"

	"github.com/manykv/manykv/internal/resp"
	"github.com/manykv/manykv/kv"
)

// answer replies with the pair's string, or returns ErrWrongType.
func (p *Pair) answer(out *resp.Writer) error {
	_, err := p.text()
	if err == nil {
		p.AnswerString(out)
	}
	return err
}

// AnswerString replies with the pair's string, or with null if it has none.
func (p *Pair) AnswerString(out *resp.Writer) {
	if value, err := p.text(); err == nil && p.exists() {
		out.Bulk(value)
	} else {
		out.Null()
	}
}

// Get implements GET.
func Get(p []*Pair, _ [][]byte, out *resp.Writer) error { return p[0].answer(out) }

// GetMany implements MGET.
func GetMany(p []*Pair, _ [][]byte, out *resp.Writer) error {
	out.Array(len(p))
	for _, p := range p {
		p.AnswerString(out)
	}
	return nil
}

// SetBlindly returns the blind write of Set.
func SetBlindly(args [][]byte) BlindWrite {
	if len(args) == 3 {
		return BlindWrite{Kind: SetsPairs, First: 2, Reply: replyOK}
	}
	o, err := parseSet(args[3:], setOptions)
	if err != nil || o.only.kind != always || o.get || o.keep {
		return BlindWrite{}
	}
	ttl, err := o.expiry.ttl("set", time.Now())
	if err != nil || ttl <= 0 {
		return BlindWrite{}
	}
	return BlindWrite{Kind: SetsPairs, First: 2, TTL: ttl, Deadline: o.expiry.deadline(ttl), Reply: replyOK}
}

// Set implements SET.
func Set(p []*Pair, args [][]byte, out *resp.Writer) error {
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
func (o *options) store(p *Pair, value []byte, ttl time.Duration) {
	switch {
	case o.keep:
		p.Replace(value)
	case ttl < 0: // it has already expired
		p.Set(nil, 0)
		p.erase()
	default:
		p.Set(value, ttl)
		p.State.Deadline = o.expiry.deadline(ttl)
	}
}

// SetForBlindly returns the blind write of SetFor.
func SetForBlindly(name string, unit Expiry) func(args [][]byte) BlindWrite {
	return func(args [][]byte) BlindWrite {
		ttl, err := unit.with(args[2]).ttl(name, time.Now())
		if err != nil {
			return BlindWrite{}
		}
		return BlindWrite{Kind: SetsPairs, First: 3, TTL: ttl, Reply: replyOK}
	}
}

// SetFor returns SETEX or PSETEX. Errors quote the name.
func SetFor(name string, unit Expiry) func(p []*Pair, args [][]byte, out *resp.Writer) error {
	return func(p []*Pair, args [][]byte, out *resp.Writer) error {
		ttl, err := unit.with(args[2]).ttl(name, time.Now())
		if err != nil {
			return err
		}
		p[0].Set(args[3], ttl)
		out.OK()
		return nil
	}
}

// GetSet implements GETSET.
func GetSet(p []*Pair, args [][]byte, out *resp.Writer) error {
	err := p[0].answer(out)
	if err == nil {
		p[0].Set(args[2], 0)
	}
	return err
}

// GetDelete implements GETDEL.
func GetDelete(p []*Pair, _ [][]byte, out *resp.Writer) error {
	err := p[0].answer(out)
	if err == nil {
		p[0].Remove()
	}
	return err
}

// DeleteIfEqual implements DELIFEQ.
func DeleteIfEqual(p []*Pair, args [][]byte) (int64, error) {
	holds, err := condition{ifEqual, args[2]}.holds(p[0])
	return oneIf(holds && p[0].Remove()), err
}

// DeleteIf implements DELEX. Like Redis, it validates the condition only if the key exists.
func DeleteIf(p []*Pair, args [][]byte) (int64, error) {
	var only condition
	switch {
	case !p[0].exists(), len(args) == 2:
	case len(args) != 4:
		return 0, ErrArity("delex")
	case isDigest(Lower(args[2])):
		return 0, errDigests
	case !only.parse(Lower(args[2]), args[3:]) || !only.kind.compares():
		return 0, resp.Error("ERR Invalid condition. Use IFEQ or IFNE")
	}
	holds, err := only.holds(p[0])
	return oneIf(holds && p[0].Remove()), err
}

// GetAndExpire implements GETEX.
func GetAndExpire(p []*Pair, args [][]byte, out *resp.Writer) error {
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
	p[0].AnswerString(out)
	switch {
	case ttl < 0:
		p[0].Remove()
	case ttl > 0, o.persist && p[0].ttl() > 0:
		p[0].setTTL(ttl, o.expiry.deadline(ttl))
	}
	return nil
}

// SetManyBlindly returns the blind write of SetMany.
func SetManyBlindly([][]byte) BlindWrite {
	return BlindWrite{Kind: SetsPairs, First: 2, Reply: replyOK}
}

// SetMany implements MSET.
func SetMany(p []*Pair, args [][]byte, out *resp.Writer) error {
	for i, p := range p {
		p.Set(args[2*i+2], 0)
	}
	out.OK()
	return nil
}

// SetManyIfMissing implements SETNX and MSETNX.
func SetManyIfMissing(p []*Pair, args [][]byte) (int64, error) {
	for _, p := range p {
		if p.exists() {
			return 0, nil
		}
	}
	for i, p := range p {
		p.Set(args[2*i+2], 0)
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
		return o, 0, ErrSyntax
	}
	ttl, err = o.expiry.ttl("msetex", time.Now())
	return o, ttl, err
}

// SetManyForBlindly returns the blind write of SetManyFor.
func SetManyForBlindly(args [][]byte) BlindWrite {
	o, ttl, err := parseSetMany(args)
	if err != nil || ttl < 0 || o.only.kind != always || o.keep {
		return BlindWrite{}
	}
	return BlindWrite{Kind: SetsPairs, First: 3, TTL: ttl, Deadline: o.expiry.deadline(ttl), Reply: replyOne}
}

// SetManyFor implements MSETEX.
func SetManyFor(p []*Pair, args [][]byte) (int64, error) {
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

// Append implements APPEND.
func Append(p []*Pair, args [][]byte) (int64, error) {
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

// Length implements STRLEN.
func Length(p []*Pair, _ [][]byte) (int64, error) {
	value, err := p[0].text()
	return int64(len(value)), err
}

// GetRange implements GETRANGE and SUBSTR.
func GetRange(p []*Pair, args [][]byte, out *resp.Writer) error {
	from, ok := resp.ParseInteger(args[2])
	to, also := resp.ParseInteger(args[3])
	if !ok || !also {
		return ErrNotInteger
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

// SetRange implements SETRANGE.
func SetRange(p []*Pair, args [][]byte) (int64, error) {
	offset, ok := resp.ParseInteger(args[2])
	switch {
	case !ok:
		return 0, ErrNotInteger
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
