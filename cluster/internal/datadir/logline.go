package datadir

import (
	"encoding/base64"
	"encoding/hex"
	"fmt"
	"time"
	"unicode/utf8"

	"github.com/cespare/xxhash/v2"
	"github.com/hashicorp/raft"

	"github.com/manykv/manykv/internal/bucketid"
	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// A LogLine is a log entry, or a command of a bundle, as DumpLog prints it.
type LogLine struct {
	Shard      sharding.Shard `json:"shard"`
	Generation uint64         `json:"generation"`
	Index      uint64         `json:"index"`
	Term       uint64         `json:"term"`
	Committed  bool           `json:"committed"`
	Time       uint64         `json:"time,omitempty"` // the shard's time in milliseconds
	Kind       string         `json:"kind"`
	Bytes      int            `json:"bytes"`             // size of the command
	Command    int            `json:"command,omitempty"` // position in a bundle, beginning with 1
	Commands   int            `json:"commands,omitempty"`

	Origin  *originLine `json:"origin,omitempty"`
	Bucket  *uint64     `json:"bucket,omitempty"`
	Delta   *int64      `json:"delta,omitempty"`
	Version *uint64     `json:"version,omitempty"` // the version that a swap expects
	Offset  *uint64     `json:"offset,omitempty"`  // offset of a piece in its value
	TTL     string      `json:"ttl,omitempty"`     // the pairs' TTL; "kept": the existing expiry stays
	Pairs   []pairLine  `json:"pairs,omitempty"`
	Error   string      `json:"error,omitempty"` // why the command cannot be decoded
}

type originLine struct {
	Client uint64 `json:"client"`
	Seq    uint64 `json:"seq"`
	Acked  uint64 `json:"acked"`
	Entry  uint32 `json:"entry"`
}

// A pairLine is a key with what the entry contains of its value.
type pairLine struct {
	Key       *string    `json:"key,omitempty"`
	KeyBase64 string     `json:"key_base64,omitempty"` // for keys that are not UTF-8
	Value     *valueLine `json:"value,omitempty"`
	Type      string     `json:"type,omitempty"` // unless the value is a string

	// Only the keys of a change have these:
	Do      string  `json:"do,omitempty"`
	Version *uint64 `json:"version,omitempty"` // the version that it expects
	TTL     string  `json:"ttl,omitempty"`
	Delta   *int64  `json:"delta,omitempty"`
}

type valueLine struct {
	Bytes  int    `json:"bytes"`
	XXHash string `json:"xxhash64"`
	Begins string `json:"begins_hex,omitempty"`
	Base64 string `json:"base64,omitempty"`
}

// beginning is how many bytes of a value are printed to identify it.
const beginning = 16

// LogLines splits an entry into its commands.
func LogLines(e *raft.Log, values bool) []*LogLine {
	if e.Type != raft.LogCommand || codec.KindOf(e.Data) != codec.KindBundle {
		return []*LogLine{newLogLine(e, values)}
	}
	commands, err := codec.DecodeBundle(e.Data)
	if err != nil {
		line := newLogLine(e, values)
		line.Error = err.Error()
		return []*LogLine{line}
	}
	lines := make([]*LogLine, len(commands))
	for i, c := range commands {
		one := *e
		one.Data = c
		lines[i] = newLogLine(&one, values)
		lines[i].Command, lines[i].Commands = i+1, len(commands)
	}
	return lines
}

// newLogLine describes an entry or a command.
func newLogLine(e *raft.Log, values bool) *LogLine {
	line := &LogLine{Index: e.Index, Term: e.Term, Time: ReadStamp(e.Extensions), Bytes: len(e.Data)}
	if e.Type != raft.LogCommand {
		line.Kind = "raft:" + e.Type.String()
		return line
	}
	kind, _, err := codec.Header(e.Data)
	if err != nil {
		line.Kind, line.Error = "unreadable", err.Error()
		return line
	}
	line.Kind = kind.String()
	w, err := codec.DecodeWrite(e.Data)
	if err == nil {
		line.describe(&w)
		err = line.addPairs(&w, values)
	} else if !kind.OfClient() {
		return line
	}
	if err != nil {
		line.Error = err.Error()
	}
	return line
}

// describe sets the fields that describe a write, except its keys.
func (line *LogLine) describe(w *codec.Write) {
	line.Origin = &originLine{w.Origin.Client, w.Origin.Seq, w.Origin.Acked, w.Origin.Entry}
	line.Bucket = new(bucketid.Of(w.Bucket))
	switch w.Kind {
	case codec.KindIncrement, codec.KindIncrementFor:
		line.Delta = &w.Delta
	case codec.KindSwap:
		line.Version = &w.Version
	case codec.KindPiece:
		line.Offset = &w.Offset
	case codec.KindChangePiece, codec.KindChangeEnd:
		line.Offset = &w.Piece.Offset
	case codec.KindLast, codec.KindLastFor:
		line.Offset = &w.Offset
		if w.Swaps {
			line.Version = &w.Version
		}
	}
	line.TTL = ttlText(w.TTL)
}

// ttlText formats a TTL, or returns "" if the key does not expire.
func ttlText(ttl time.Duration) string {
	switch ttl {
	case 0:
		return ""
	case kv.KeepTTL:
		return "kept"
	default:
		return ttl.String()
	}
}

// changeNames are the printed names of changes.
var changeNames = map[kv.ChangeKind]string{kv.ChangeNothing: "check", kv.ChangeSet: "set", kv.ChangeDelete: "delete", kv.ChangeTTL: "ttl"}

func (line *LogLine) addPairs(w *codec.Write, values bool) error {
	for {
		key, value, ok := w.Next()
		if !ok {
			return w.Err()
		}
		var p pairLine
		if utf8.Valid(key) {
			p.Key = new(string(key))
		} else {
			p.KeyBase64 = base64.StdEncoding.EncodeToString(key)
		}
		if w.Kind == codec.KindIncrementMany {
			p.Delta = new(w.Delta)
		}
		if w.Kind.OfChange() || w.Kind == codec.KindSwapMany {
			p.Do, p.TTL = changeNames[w.Do], ttlText(w.TTL)
			if w.Swaps {
				p.Version = new(w.Version)
			}
		}
		if w.Type != kv.TypeString {
			p.Type = w.Type.String()
		}
		if value != nil {
			p.Value = &valueLine{Bytes: len(value), XXHash: fmt.Sprintf("%016x", xxhash.Sum64(value))}
			if values {
				p.Value.Base64 = base64.StdEncoding.EncodeToString(value)
			} else {
				p.Value.Begins = hex.EncodeToString(value[:min(beginning, len(value))])
			}
		}
		line.Pairs = append(line.Pairs, p)
	}
}
