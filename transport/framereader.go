package transport

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"time"
)

const (
	// readBuffer has room for some ten packets, so that not every header needs a read from the
	// stream; larger payloads bypass it.
	readBuffer = 16 << 10
	// expectedBytes is how much is allocated for a message before its bytes arrive, unless it is a
	// request. It spares a batch of 100 values of some KiB from being copied as it grows.
	expectedBytes = 1 << 20
	// frameWait is how long the next bytes of an unfinished message may take, since it occupies a
	// budget that others need. It is longer than any pause of a living peer, which the idle timeout
	// of the connection limits.
	frameWait = 10 * time.Second
	// messageWait limits the time for a whole message, so that a peer cannot occupy the budget
	// indefinitely by sending a byte now and then.
	messageWait = 2 * time.Minute
)

// errBadFrame means that a peer violated our protocol, which ends the connection.
var errBadFrame = errors.New("bad frame")

func badFrame(format string, args ...any) error {
	return fmt.Errorf("%w: %w", errBadFrame, fmt.Errorf(format, args...))
}

// frameReader assembles the frames of one stream into messages. It belongs to the goroutine that reads the stream.
type frameReader struct {
	r     *bufio.Reader
	kinds []frameKind // kinds of frames that may begin a message on this stream
	// admit decides about a message on its first frame, before anything is allocated for it.
	// Refused messages are skipped.
	admit func(header) (bool, error)
	// buffer returns the memory for a message that was just admitted, or nil. It may be nil.
	buffer func(header) []byte
	// oneAtATime means that messages on this stream do not interleave.
	oneAtATime bool
	stream     readDeadliner // nil in tests that read from memory
	armed      bool          // stream has a read deadline
	stats      *counters

	open    map[uint64]*partial
	single  partial // the current message, if it has only one frame
	scratch [firstHeader]byte
}

type readDeadliner interface{ SetReadDeadline(time.Time) error }

type partial struct {
	header header
	body   []byte // grows as data arrives
	since  time.Time
}

func newFrameReader(r io.Reader, stats *counters, admit func(header) (bool, error), kinds ...frameKind) *frameReader {
	in := &frameReader{
		r:     bufio.NewReaderSize(r, readBuffer),
		kinds: kinds,
		admit: admit,
		stats: stats,
		open:  make(map[uint64]*partial),
	}
	in.stream, _ = r.(readDeadliner)
	return in
}

// next returns the next complete message, or a cancel frame for an ID, known or not. The body
// belongs to the caller.
func (in *frameReader) next() (header, []byte, error) {
	for {
		h, err := in.readHeader()
		if err != nil {
			return header{}, nil, in.explain(err)
		}
		if h.kind == frameCancel {
			delete(in.open, h.id)
			return h, nil, nil
		}
		p, err := in.place(h)
		if err != nil {
			return header{}, nil, err
		}
		if p == nil {
			if _, err := in.r.Discard(int(h.length)); err != nil {
				return header{}, nil, in.explain(noEOF(err))
			}
			continue
		}
		if err := in.readInto(p, int(h.length)); err != nil {
			return header{}, nil, in.explain(err)
		}
		if len(p.body) == int(p.header.total) {
			delete(in.open, h.id)
			body := p.body
			p.body = nil
			return p.header, body, nil
		}
	}
}

func (in *frameReader) readHeader() (header, error) {
	in.arm(len(in.open) > 0)
	if _, err := io.ReadFull(in.r, in.scratch[:shortHeader]); err != nil {
		return header{}, err
	}
	h := parseShort(&in.scratch)
	if in.scratch[6] != 0 || in.scratch[7] != 0 {
		return header{}, badFrame("reserved bytes % x, want 0", in.scratch[6:8])
	}
	n := shortHeader
	if h.kind.first() {
		n = firstHeader
		if _, err := io.ReadFull(in.r, in.scratch[shortHeader:firstHeader]); err != nil {
			return header{}, noEOF(err)
		}
		h.parseFirst(&in.scratch)
	}
	in.stats.framesIn.Add(1)
	in.stats.bytesIn.Add(uint64(n) + uint64(h.length))
	if err := h.check(); err != nil {
		return header{}, badFrame("%w", err)
	}
	return h, nil
}

// place finds the message to which a frame belongs. It returns nil if the frame's payload is to be
// skipped.
func (in *frameReader) place(h header) (*partial, error) {
	p := in.open[h.id]
	if h.kind == frameMore {
		// A message with an unknown ID was refused or cancelled on this side while the sender was
		// still writing it.
		if p == nil {
			return nil, nil
		}
		if len(p.body)+int(h.length) > int(p.header.total) {
			return nil, badFrame("message %d grew to %d bytes, announced %d",
				h.id, len(p.body)+int(h.length), p.header.total)
		}
		if took := time.Since(p.since); took > messageWait {
			return nil, badFrame("message %d takes %s, want at most %s", h.id, took, messageWait)
		}
		return p, nil
	}
	if !slices.Contains(in.kinds, h.kind) {
		return nil, badFrame("kind %d on a stream for %v", h.kind, in.kinds)
	}
	if p != nil {
		return nil, badFrame("message %d begins twice", h.id)
	}
	if in.oneAtATime && len(in.open) > 0 {
		return nil, badFrame("message %d begins inside another", h.id)
	}
	ok, err := in.admit(h)
	if err != nil {
		return nil, badFrame("%w", err)
	}
	if !ok {
		return nil, nil
	}
	p = &in.single
	if h.length < h.total {
		p = &partial{since: time.Now()}
		in.open[h.id] = p
	}
	p.header = h
	if in.buffer != nil {
		p.body = in.buffer(h)
	}
	return p, nil
}

// arrived returns as many of the next n bytes as are buffered. They are valid until the next read.
func (in *frameReader) arrived(n int) []byte {
	head, _ := in.r.Peek(min(n, in.r.Buffered())) // cannot fail, because it reads nothing
	return head
}

// readInto reads n more bytes of p. The buffer grows in proportion to what has arrived, so that a caller
// cannot make a node allocate memory just by announcing bytes.
func (in *frameReader) readInto(p *partial, n int) error {
	have := len(p.body)
	if need := have + n; need > cap(p.body) {
		room := max(need, 2*have)
		switch {
		case p.header.kind != frameRequest: // only nodes send these, one at a time or when we have asked
			room = max(room, expectedBytes)
		case have > 0: // saves the copies of several small steps
			room = max(room, maxFrameBytes)
		}
		p.body = append(make([]byte, 0, min(room, int(p.header.total))), p.body...)
	}
	p.body = p.body[:have+n]
	if in.r.Buffered() < n {
		in.arm(true)
	}
	_, err := io.ReadFull(in.r, p.body[have:])
	return noEOF(err)
}

// arm sets a deadline for the rest of a message, and clears it when silence is normal.
func (in *frameReader) arm(on bool) {
	if in.stream == nil || (!on && !in.armed) {
		return
	}
	in.armed = on
	var at time.Time
	if on {
		at = time.Now().Add(frameWait)
	}
	// This fails only if the stream has ended, which the following read reports.
	_ = in.stream.SetReadDeadline(at)
}

func (in *frameReader) explain(err error) error {
	if errors.Is(err, os.ErrDeadlineExceeded) {
		return badFrame("the rest of a message did not come within %s", frameWait)
	}
	return err
}

// noEOF replaces io.EOF, which must only mean a proper end between two frames.
func noEOF(err error) error {
	if errors.Is(err, io.EOF) {
		return io.ErrUnexpectedEOF
	}
	return err
}
