package workload

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/manykv/manykv/kv"
)

// redisRecords has each client make a key a string, a hash or missing, several times in a pipeline, and read it in
// between. It must read exactly what it wrote last. The others read the key too, and must find the whole of one write,
// with the type of that write.
type redisRecords struct {
	redisClients
	current [recordClients]atomic.Pointer[record]
	records used[*record]
}

const (
	recordClients = 3
	recordPace    = 100 * time.Millisecond
	// recordCommands is the maximum number of changes and reads of its own key in a client's pipeline.
	recordCommands = 6
	// recordWrites is how often a key is set before another one replaces it.
	recordWrites = 40
)

var errWrongRecord = errors.New("a key has the wrong type, or not the value of one write")

var (
	recordFields = []string{"a", "b", "c"}
	recordReads  = []string{"TYPE", "GET", "HMGET", "HGETALL"}
	// recordNumber finds the number of a write in a value.
	recordNumber = regexp.MustCompile(`#(\d+)`)
)

// recordState is the state of a key after a write.
type recordState struct {
	kind   string // the key's type, as TYPE returns it
	number int    // the number of the write that left this state
}

var noRecord = recordState{kind: "none"}

// text returns the value of each field.
func (s recordState) text() string { return fmt.Sprintf("%s#%d", s.kind, s.number) }

// encoded returns the stored value. A string is a valid hash too, so only its type tells a node what it is.
func (s recordState) encoded() string {
	var fields []kv.Field
	for _, name := range recordFields {
		fields = append(fields, kv.Field{Name: []byte(name), Value: []byte(s.text())})
	}
	return string(kv.AppendHash(nil, fields))
}

// reply returns the reply to one of recordReads.
func (s recordState) reply(command string) any {
	switch {
	case command == "TYPE":
		return s.kind
	case command == "GET" && s.kind == "string":
		return s.encoded()
	case command == "GET" && s == noRecord:
		return nil
	case command == "GET", s.kind == "string":
		return wrongType
	case command == "HMGET" && s == noRecord:
		return make([]any, len(recordFields))
	}
	words := []any{}
	for _, name := range recordFields {
		if command == "HMGET" {
			words = append(words, s.text())
		} else if s != noRecord {
			words = append(words, name, s.text())
		}
	}
	return words
}

// statesLike returns the states of all types that have the number in a value.
func statesLike(value any) []recordState {
	number := 0
	if found := recordNumber.FindStringSubmatch(fmt.Sprint(value)); found != nil {
		number, _ = strconv.Atoi(found[1]) // 0 is never right
	}
	return []recordState{noRecord, {"string", number}, {"hash", number}}
}

// record is a key with one writer, which alone uses the fields after name.
type record struct {
	name    string
	writes  int
	state   recordState // the state after the last acknowledged write
	doubted bool        // a write has an unknown outcome, so state is unreliable
}

// write adds a command that leads to a state. want returns its reply in the state before.
func (r *record) write(p *pipeline, after recordState, want func(before recordState) any, words ...string) {
	p.add(func(reply any, outcome kv.Outcome) error {
		r.doubted = r.doubted || outcome == kv.OutcomeUnknown
		if r.doubted || outcome != kv.OutcomeApplied {
			return nil
		}
		if reply != want(r.state) {
			return fmt.Errorf("%w: got %v, want %v after %s", errWrongRecord, reply, want(r.state), r.state.text())
		}
		if reply != wrongType {
			r.state = after
		}
		return nil
	}, words...)
}

func (r *record) setString(p *pipeline) {
	r.writes++
	after := recordState{"string", r.writes}
	r.write(p, after, func(recordState) any { return "OK" }, "SET", r.name, after.encoded())
}

func (r *record) setHash(p *pipeline) {
	r.writes++
	after, words := recordState{"hash", r.writes}, []string{"HSET", r.name}
	for _, name := range recordFields {
		words = append(words, name, after.text())
	}
	replies := map[string]any{"none": int64(len(recordFields)), "hash": int64(0), "string": wrongType}
	r.write(p, after, func(before recordState) any { return replies[before.kind] }, words...)
}

func (r *record) remove(p *pipeline) {
	replies := map[string]any{"none": int64(0), "hash": int64(1), "string": int64(1)}
	r.write(p, noRecord, func(before recordState) any { return replies[before.kind] }, "DEL", r.name)
}

// read adds reads, as a transaction if there are several. Their replies must all be those of one state: for the key's
// writer, that of its last write.
func (r *record) read(p *pipeline, own bool, commands ...string) {
	var reads pipeline
	var replies []any
	for _, command := range commands {
		words := []string{command, r.name}
		if command == "HMGET" {
			words = append(words, recordFields...)
		}
		reads.read(func(reply any) error {
			replies = append(replies, reply)
			for _, state := range r.possible(own, replies) {
				if slices.EqualFunc(commands[:len(replies)], replies, func(c string, got any) bool { return reflect.DeepEqual(got, state.reply(c)) }) {
					return nil
				}
			}
			return fmt.Errorf("%w: got %q, want the replies for one of %v", errWrongRecord, replies, r.possible(own, replies))
		}, words...)
	}
	if len(commands) > 1 {
		p.transaction(&reads)
	} else {
		p.add(reads.checks[0], reads.commands[0]...)
	}
}

// possible returns the states in which the key may be, for its writer or for others, given a value that was read.
func (r *record) possible(own bool, value any) []recordState {
	if own && !r.doubted {
		return []recordState{r.state}
	}
	return statesLike(value)
}

// judge checks the stored item, which is nil if the key is missing.
func (r *record) judge(item *kv.Item) error {
	kind, value := noRecord.kind, ""
	if item != nil {
		kind, value = item.Type.String(), string(item.Value)
	}
	for _, state := range r.possible(true, value) {
		if state.kind == kind && (item == nil || value == state.encoded()) {
			return nil
		}
	}
	return fmt.Errorf("%w: %s has type %s and value %q, want one of %v", errWrongRecord, r.name, kind, value, r.possible(true, value))
}

// Run writes and reads until running ends.
func (t *redisRecords) Run(ctx, running context.Context) error {
	return t.repeat(ctx, running, recordClients, recordPace, func(ctx context.Context, c *redisClient) error {
		own := t.current[c.id].Load()
		if own == nil || own.doubted || own.writes >= recordWrites {
			own = t.records.add(func(n int) *record { return &record{name: fmt.Sprint("record-", n), state: noRecord} })
			t.current[c.id].Store(own)
		}
		return c.send(ctx, t.compose(c, own))
	})
}

// compose returns random commands on a client's own key, followed by reads of any client's key.
func (t *redisRecords) compose(c *redisClient, own *record) *pipeline {
	p := new(pipeline)
	anyRead := func() string { return recordReads[c.rand.IntN(len(recordReads))] }
	for range 1 + c.rand.IntN(recordCommands) {
		switch c.rand.IntN(8) {
		case 0:
			own.setString(p)
		case 1:
			own.remove(p)
		case 2:
			own.remove(p)
			own.setHash(p)
		case 3, 4:
			own.setHash(p)
		default:
			own.read(p, true, anyRead())
		}
	}
	if r := t.current[c.rand.IntN(recordClients)].Load(); r != nil {
		r.read(p, r == own, anyRead())
		r.read(p, r == own, recordReads...)
	}
	return p
}

// Judge reads all keys.
func (t *redisRecords) Judge(ctx context.Context, route Route) error {
	var reads finalReads
	for _, r := range t.records.all {
		reads.add(r.name, r.judge)
	}
	return reads.judge(ctx, route)
}

func (t *redisRecords) String() string { return "strings and hashes: " + t.figures("commands") }
