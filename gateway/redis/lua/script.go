package lua

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha1"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"
)

// Script is a compiled script. It is immutable and safe for concurrent use.
type Script struct {
	source, sha string
	code        []byte
}

const (
	// maxSource is the longest script, in bytes.
	maxSource = 512 << 10
	// longSource is the length above which compiling a script may need more than instanceBytes.
	longSource = 16 << 10
)

// compilingLong admits one long script at a time, because no budget covers the megabytes that compiling it can take.
var compilingLong = make(chan struct{}, 1)

// Compile returns an Error with the text that Redis answers. A first line that begins with #! has
// flags for the caller and is skipped.
func Compile(ctx context.Context, source []byte) (*Script, error) {
	if len(source) > maxSource {
		return nil, Error(fmt.Sprintf("ERR script has %d bytes: at most %d are allowed", len(source), maxSource))
	}
	sum := sha1.Sum(source)
	s := &Script{source: string(source), sha: hex.EncodeToString(sum[:])}
	if bytes.HasPrefix(source, []byte("#!")) {
		end := bytes.IndexByte(source, '\n')
		if end < 0 {
			end = len(source)
		}
		source = source[end:]
	}
	if len(source) > longSource {
		if err := acquire(ctx, compilingLong); err != nil {
			return nil, err
		}
		defer func() { <-compilingLong }()
	}
	var err error
	s.code, err = execute(ctx, Run{}, compileName, source)
	if bytes.HasPrefix(s.code, []byte("-")) {
		return nil, Error(bytes.TrimSpace(s.code[1:]))
	}
	return s, err
}

// Error is an error reply, such as "ERR syntax error".
type Error string

func (e Error) Error() string { return string(e) }

// SHA returns the hexadecimal SHA-1 of the source, by which EVALSHA knows the script.
func (s *Script) SHA() string { return s.sha }

// Source returns the text of the script.
func (s *Script) Source() string { return s.source }

// Bytes returns how much memory the script takes.
func (s *Script) Bytes() int { return len(s.source) + len(s.code) }

// Run is what a run of a script needs.
type Run struct {
	Keys, Args [][]byte
	// Protocol is the version in which the script replies: 2, or 3.
	Protocol int
	// Seed decides the numbers of math.random, until the script calls math.randomseed. Its low 48 bits count, and should
	// be random. Zero gives the numbers of a Redis that has just started.
	Seed uint64
	// Call runs a command of redis.call or redis.pcall, and returns its reply in that version of the protocol. A Go
	// error ends the script at once, and no pcall of any kind catches it.
	Call func(args [][]byte, protocol int) ([]byte, error)
	// Allowed tells redis.acl_check_cmd whether the user may run a command, and whether there is one. Nil: all.
	Allowed func(args [][]byte) (allowed, exists bool)
	Log     func(level int, message string) // redis.log, from 0 (debug) to 3 (warning); may be nil
	Limits  Limits
	// Reserve is asked before a script uses more than its first MiB. False ends it with ErrReserved. The caller frees
	// what it has reserved after the run. Nil: only Limits count.
	Reserve func(bytes int) bool
}

// Limits bound a run of a script. Zero values stand for the defaults.
type Limits struct {
	Time   time.Duration // defaultTime
	Memory int           // bytes of the script's values, without garbage: defaultMemory, which is also the maximum
}

// The defaults of Limits.
const (
	defaultTime   = 5 * time.Second
	defaultMemory = 64 << 20
)

// LimitError says that a script was ended because it went over a limit.
type LimitError struct {
	Limit   string // "time" or "memory"
	Allowed string
}

func (e *LimitError) Error() string {
	return fmt.Sprintf("script used too much %s: at most %s allowed", e.Limit, e.Allowed)
}

// ErrBusy is returned if the context ends before the script could begin.
var ErrBusy = errors.New("the script timed out while other scripts kept the node busy")

// Run returns the script's reply as it is sent to the client. The Go error is that of Run.Call unchanged, the cause of
// the context's end, ErrReserved or a *LimitError.
func (s *Script) Run(ctx context.Context, r Run) (reply []byte, err error) {
	return execute(ctx, r, runName, s.input(r), uint64(len(r.Keys)), uint64(len(r.Args)), uint64(r.Protocol), uint64(r.memory()), r.Seed)
}

func (r *Run) memory() int { return cmp.Or(r.Limits.Memory, defaultMemory) }

// execute calls a function of the module with the size of its input and other parameters, and returns its reply.
func execute(ctx context.Context, r Run, function string, input []byte, params ...uint64) (reply []byte, err error) {
	in, err := instances().get(ctx)
	if err != nil {
		return nil, err
	}
	limit := cmp.Or(r.Limits.Time, defaultTime)
	ctx, cancel := context.WithTimeoutCause(ctx, limit, &LimitError{Limit: "time", Allowed: limit.String()})
	defer cancel()
	in.Run = r
	in.began = time.Now()
	in.taken = input
	in.memory.limit(&r)
	stop := context.AfterFunc(ctx, func() { in.interrupt.Set(interrupted) })
	_, err = in.functions[function].Call(context.WithValue(ctx, instanceKey{}, in), append([]uint64{uint64(len(input))}, params...)...)
	running := stop()
	reply, ended := in.reply, in.ended
	instances().put(in, running && (err == nil || ended != nil))
	switch {
	case ended != nil:
		return nil, ended
	case !running:
		return nil, context.Cause(ctx)
	case err != nil:
		first, _, _ := strings.Cut(err.Error(), "\n") // without the stack
		return nil, errors.New("lua: " + first)
	}
	return reply, nil
}

// input returns the strings that the module's function run reads.
func (s *Script) input(r Run) []byte {
	all := slices.Concat([][]byte{s.code, []byte(s.sha)}, r.Keys, r.Args)
	size := 0
	for _, one := range all {
		size += 4 + len(one)
	}
	b := make([]byte, 0, size)
	for _, one := range all {
		b = append(binary.LittleEndian.AppendUint32(b, uint32(len(one))), one...)
	}
	return b
}
