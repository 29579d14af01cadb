package codec

import (
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/manykv/manykv/kv"
)

// An atomic change that is too large for one command is cut into pieces. A shard stores them, and applies the whole change
// with the last one, the end. Each piece has whole keys and describes the whole change, so that a node can route and
// check it without the others. A change with absences always has an end, even if no piece precedes it.
//
//	change-piece  origin · bucket u64 · head · count varint · count × (see appendChange and appendMore)
//	change-end    origin · bucket u64 · head · verdict u64 · count varint · count × (key's hash u64 · absence u64) ·
//	              count varint · count × (see appendChange and appendMore)
//	head          offset u64 · changes u32 · bytes u32 · kinds u8

const (
	pieceHeadBytes = 8 + 4 + 4 + 1
	verdictAt      = headerBytes + originBytes + pieceHeadBytes
	absenceBytes   = 8 + 8

	// ChangeOverhead is the maximum encoded size of a change without its key and value.
	ChangeOverhead = 1 + 8 + 8 + 2*binary.MaxVarintLen32
	// MaxAbsences is how many changes of an atomic change may have an Absence. They must all fit into its end.
	MaxAbsences = 10_000
	// MaxPiecesBytes limits the pieces of one change. It has room for the largest Limits.BatchBytes and the encoding.
	MaxPiecesBytes = 96 << 20
)

// Whole describes an atomic change in each of its pieces.
type Whole struct {
	Changes uint32
	Bytes   uint32 // the size of all keys and values
	Kinds   uint8  // a bit for each kv.ChangeKind that occurs
}

func (h *Whole) add(do kv.ChangeKind, bytes int) {
	h.Changes++
	h.Bytes += uint32(bytes)
	h.Kinds |= 1 << do
}

// Has reports whether one of the changes is of a kind.
func (h Whole) Has(do kv.ChangeKind) bool { return h.Kinds&(1<<do) != 0 }

// ChangePiece is what a change-piece or change-end command has besides its changes.
type ChangePiece struct {
	Offset uint64 // the size of the commands that precede it
	Whole  Whole
	// Verdict is the term in which the leader has found all absences unbroken, or Existed.
	Verdict  uint64
	absences []byte
}

// Existed is the verdict on a change with a key that has existed since its absence was read.
const Existed = 0

// MinAbsence is the lowest absence that a leader tracks. It is above all log indexes.
const MinAbsence = 1 << 60

// ExistedValue is the value of the kv.ErrConflict of such a change. That of other conflicts is a version.
const ExistedValue = 1<<64 - 1

// Absences returns how many of the changes have an Absence.
func (p *ChangePiece) Absences() int { return len(p.absences) / absenceBytes }

// Absence returns the i-th of them, and the hash of its key.
func (p *ChangePiece) Absence(i int) (hash, absence uint64) {
	b := p.absences[i*absenceBytes:]
	return binary.BigEndian.Uint64(b), binary.BigEndian.Uint64(b[8:])
}

// WithVerdict returns a copy of a valid change-end command with the leader's verdict.
func WithVerdict(command []byte, verdict uint64) []byte {
	command = slices.Clone(command)
	binary.BigEndian.PutUint64(command[verdictAt:], verdict)
	return command
}

// OfChange reports whether commands of this kind have all or part of an atomic change.
func (k Kind) OfChange() bool { return k == KindChange || k == KindChangePiece || k == KindChangeEnd }

// CutChange returns the commands of an atomic change, numbered from o.Entry on. Each has about entryBytes at most.
// hash is sharding.HashString.
func CutChange(o Origin, bucket uint64, changes []kv.Change, entryBytes int, hash func(bucket uint64, key string) uint64) (commands [][]byte) {
	var p ChangePiece
	for i := range changes {
		c := &changes[i]
		p.Whole.add(c.Do, len(c.Key)+len(c.Value))
		if c.Absence != 0 {
			p.absences = binary.BigEndian.AppendUint64(p.absences, hash(bucket, c.Key))
			p.absences = binary.BigEndian.AppendUint64(p.absences, c.Absence)
		}
	}
	room := entryBytes - kv.CommandOverhead - len(p.absences)
	var body []byte
	count := 0
	finish := func(kind Kind) {
		command := p.append(make([]byte, 0, kv.CommandOverhead+len(p.absences)+len(body)), kind, o, bucket)
		command = append(binary.AppendUvarint(command, uint64(count)), body...)
		commands = append(commands, command)
		p.Offset += uint64(len(command))
		o.Entry++
		body, count = body[:0], 0
	}
	for _, c := range changes {
		value, fixed := c.Value, ChangeOverhead+len(c.Key)
		for offset, more := 0, true; more; more = offset < len(value) {
			rest := value[offset:]
			if len(body) >= kv.MinPieceBytes && len(body)+fixed+min(len(rest), kv.MinPieceBytes) > room {
				finish(KindChangePiece)
			}
			c.Value = rest[:min(len(rest), max(room-len(body)-fixed, kv.MinPieceBytes))]
			if offset == 0 {
				body = appendChange(body, &c)
			} else {
				body = appendMore(body, offset, &c)
			}
			count++
			offset += len(c.Value)
		}
	}
	finish(KindChangeEnd)
	return commands
}

// append appends what precedes the changes of a command.
func (p *ChangePiece) append(dst []byte, kind Kind, o Origin, bucket uint64) []byte {
	dst = binary.BigEndian.AppendUint64(appendOrigin(AppendHeader(dst, kind), o, bucket), p.Offset)
	dst = binary.BigEndian.AppendUint32(dst, p.Whole.Changes)
	dst = append(binary.BigEndian.AppendUint32(dst, p.Whole.Bytes), p.Whole.Kinds)
	if kind == KindChangePiece {
		return dst
	}
	dst = binary.BigEndian.AppendUint64(dst, p.Verdict)
	return append(binary.AppendUvarint(dst, uint64(p.Absences())), p.absences...)
}

// appendMore appends more of the value that the previous change sets:
//
//	kind u8 = 33 · offset varint · key string · bytes string
func appendMore(dst []byte, offset int, c *kv.Change) []byte {
	dst = binary.AppendUvarint(append(dst, byte(kv.ChangeSet)|continues), uint64(offset))
	return AppendBytes(AppendString(dst, c.Key), c.Value)
}

func decodeChangePiece(d *Decoder, kind Kind) *ChangePiece {
	p := &ChangePiece{Offset: d.U64(), Whole: Whole{Changes: d.U32(), Bytes: d.U32(), Kinds: d.U8()}}
	if kind == KindChangeEnd {
		p.Verdict = d.U64()
		p.absences = d.take(absenceBytes*d.Count(absenceBytes), "absences")
	}
	return p
}

// checkPiece returns an error if the whole change exceeds the limits, or the piece contradicts it. The piece must be
// well-formed.
func checkPiece(l kv.Limits, command []byte) error {
	w, _ := DecodeWrite(command)
	whole := w.Piece.Whole
	switch {
	case whole.Changes > kv.MaxChanges || int64(whole.Bytes) > int64(l.BatchBytes):
		return fmt.Errorf("%w: %d changes of %d bytes, at most %d of %d bytes can be made together",
			kv.ErrTooLarge, whole.Changes, whole.Bytes, kv.MaxChanges, l.BatchBytes)
	case w.Count == 0, w.Kind == KindChangePiece && len(command) < kv.MinPieceBytes:
		return fmt.Errorf("%w: a piece of %d changes and %d bytes, want at least 1 and %d", kv.ErrInvalid, w.Count, len(command), kv.MinPieceBytes)
	}
	for _, _, ok := w.Next(); ok; _, _, ok = w.Next() {
		if !whole.Has(w.Do) {
			return fmt.Errorf("%w: a change of kind %d in a piece that announces the kinds %04b", kv.ErrInvalid, w.Do, whole.Kinds)
		}
	}
	return nil
}

// Joiner joins the pieces of an atomic change into a change command.
type Joiner struct {
	Size   int // the total size of the pieces
	SlotOf func(bucket uint64, key []byte) uint16

	command []byte
	bucket  uint64
	slot    uint16
	want    Whole
	got     Whole

	// The last change, if it sets a value.
	key      []byte // aliases command
	lengthAt int    // where the length of the value is in command; 0 after any other change
}

// valueLengthBytes is the size of a joined value's length. It is a varint with padding, so that the value can grow.
const valueLengthBytes = 4

// Add adds the next piece, which it does not keep. It returns an error unless that continues the same change.
func (j *Joiner) Add(piece []byte) error {
	w, err := DecodeWrite(piece)
	switch {
	case err != nil:
		return err
	case w.Piece == nil || w.Piece.Whole.Changes > kv.MaxChanges:
		return fmt.Errorf("%w: command kind %d, want a piece of a change within the limits", ErrMalformed, w.Kind)
	case j.command == nil:
		j.bucket, j.want = w.Bucket, w.Piece.Whole
		j.command = make([]byte, 0, j.Size+min(valueLengthBytes*int(j.want.Changes), j.Size))
		j.command = appendOrigin(AppendHeader(j.command, KindChange), w.Origin, w.Bucket)
		j.command = binary.AppendUvarint(j.command, uint64(j.want.Changes))
	case w.Bucket != j.bucket || w.Piece.Whole != j.want:
		return fmt.Errorf("%w: a piece of another change", ErrMalformed)
	}
	for {
		from := w.d.off
		key, value, ok := w.Next()
		if !ok {
			return w.Err()
		}
		if w.Offset == 0 {
			err = j.begin(&w, piece[from:w.keyEnd], key)
		} else if j.lengthAt == 0 || w.Offset != uint64(j.valueBytes()) || string(key) != string(j.key) {
			err = fmt.Errorf("%w: a part at byte %d of a value that it does not continue", ErrMalformed, w.Offset)
		}
		if err == nil && w.Do == kv.ChangeSet {
			err = j.extend(value)
		}
		if err != nil {
			return err
		}
	}
}

// begin adds a change up to the end of its key.
func (j *Joiner) begin(w *Write, encoded, key []byte) error {
	slot := j.SlotOf(w.Bucket, key)
	if j.got.Changes > 0 && slot != j.slot {
		return fmt.Errorf("%w: a change of slots %d and %d", ErrMalformed, j.slot, slot)
	}
	j.slot, j.lengthAt = slot, 0
	j.got.add(w.Do, len(key))
	j.command = append(j.command, encoded...)
	if w.Do == kv.ChangeSet {
		j.key, j.lengthAt = j.command[len(j.command)-len(key):], len(j.command)
		j.command = append(j.command, make([]byte, valueLengthBytes)...)
	}
	return nil
}

func (j *Joiner) valueBytes() int { return len(j.command) - j.lengthAt - valueLengthBytes }

// extend adds bytes to the last value.
func (j *Joiner) extend(part []byte) error {
	n := j.valueBytes() + len(part)
	if n > kv.MaxValueBytes {
		return fmt.Errorf("%w: a value of %d bytes, at most %d are allowed", ErrMalformed, n, kv.MaxValueBytes)
	}
	j.got.Bytes += uint32(len(part))
	j.command = append(j.command, part...)
	copy(j.command[j.lengthAt:], []byte{byte(n) | 0x80, byte(n>>7) | 0x80, byte(n>>14) | 0x80, byte(n >> 21)})
	return nil
}

// Command returns the change command, or an error if the pieces are not what they have announced.
func (j *Joiner) Command() ([]byte, error) {
	if j.got != j.want {
		return nil, fmt.Errorf("%w: pieces with %+v, want %+v", ErrMalformed, j.got, j.want)
	}
	return j.command, nil
}
