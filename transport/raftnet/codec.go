package raftnet

import (
	"encoding/binary"
	"fmt"
	"math"
	"time"

	"github.com/hashicorp/raft"

	"github.com/manykv/manykv/internal/codec"
)

// kind is the type of a message. Requests are odd; the answer to a request has the next number. The
// values are part of the protocol and never change.
type kind byte

const (
	kindAppendEntries       kind = 1
	kindAppendEntriesAnswer kind = 2
	kindVote                kind = 3
	kindVoteAnswer          kind = 4
	kindPreVote             kind = 5
	kindPreVoteAnswer       kind = 6
	kindTimeoutNow          kind = 7
	kindTimeoutNowAnswer    kind = 8
	// kindFailure answers any request that Raft refused with an error.
	kindFailure kind = 10
	// The kinds of messages on a bulk stream. In a queue they are refused.
	kindInstallSnapshot       kind = 11
	kindInstallSnapshotAnswer kind = 12
	// kindBeat has no answer. It exists from format version 21 on.
	kindBeat kind = 13
)

func (k kind) request() bool { return k&1 == 1 }
func (k kind) answer() kind  { return k + 1 }
func (k kind) bulk() bool    { return k == kindInstallSnapshot || k == kindInstallSnapshotAnswer }

// failure is the error of the other server's Raft.
type failure struct{ text string }

// Bits of the flag byte of messages that have one.
const (
	flagLeadershipTransfer byte = 1 << 0 // kindVote
	flagGranted            byte = 1 << 0 // kindVoteAnswer, kindPreVoteAnswer
	flagSuccess            byte = 1 << 0 // kindAppendEntriesAnswer, kindInstallSnapshotAnswer
	flagNoRetryBackoff     byte = 1 << 1 // kindAppendEntriesAnswer
)

// Whether an entry contains the time at which the leader appended it.
const (
	flagAppendedAt byte = 1 << 0
	// minEntryBytes is the size of the shortest entry: index, term, type, flags, two empty byte
	// strings. It limits the number of entries that a message can claim to contain.
	minEntryBytes = 6
)

// messageKind returns the kind of a Raft message, given as the pointer that Raft passes. Only a bug
// can pass another type.
func messageKind(msg any) kind {
	switch msg.(type) {
	case *raft.AppendEntriesRequest:
		return kindAppendEntries
	case *raft.AppendEntriesResponse:
		return kindAppendEntriesAnswer
	case *raft.RequestVoteRequest:
		return kindVote
	case *raft.RequestVoteResponse:
		return kindVoteAnswer
	case *raft.RequestPreVoteRequest:
		return kindPreVote
	case *raft.RequestPreVoteResponse:
		return kindPreVoteAnswer
	case *raft.TimeoutNowRequest:
		return kindTimeoutNow
	case *raft.TimeoutNowResponse:
		return kindTimeoutNowAnswer
	case *raft.InstallSnapshotRequest:
		return kindInstallSnapshot
	case *raft.InstallSnapshotResponse:
		return kindInstallSnapshotAnswer
	case *failure:
		return kindFailure
	case *nodeBeat:
		return kindBeat
	default:
		panic(fmt.Sprintf("raftnet: no message kind for %T", msg))
	}
}

// sizeHint returns an upper bound for the encoded size of msg, so that encoding needs only one
// allocation.
func sizeHint(msg any) int {
	const fixed = 3*(maxAddress+1) + 8*binary.MaxVarintLen64
	switch m := msg.(type) {
	case *raft.AppendEntriesRequest:
		return fixed + entriesSize(m.Entries)
	case *raft.InstallSnapshotRequest:
		return fixed + len(m.Peers) + len(m.Configuration)
	case *failure:
		return fixed + len(m.text)
	case *nodeBeat:
		return fixed + len(m.groups)*(4+binary.MaxVarintLen64)
	default:
		return fixed
	}
}

func appendMessage(dst []byte, msg any) []byte {
	switch m := msg.(type) {
	case *raft.AppendEntriesRequest:
		return appendAppendEntries(dst, m)
	case *raft.AppendEntriesResponse:
		dst = appendHeader(dst, m.RPCHeader)
		dst = binary.AppendUvarint(dst, m.Term)
		dst = binary.AppendUvarint(dst, m.LastLog)
		var f byte
		if m.Success {
			f |= flagSuccess
		}
		if m.NoRetryBackoff {
			f |= flagNoRetryBackoff
		}
		return append(dst, f)
	case *raft.RequestVoteRequest:
		dst = appendHeader(dst, m.RPCHeader)
		dst = binary.AppendUvarint(dst, m.Term)
		dst = codec.AppendBytes(dst, m.Candidate)
		dst = binary.AppendUvarint(dst, m.LastLogIndex)
		dst = binary.AppendUvarint(dst, m.LastLogTerm)
		return appendFlag(dst, m.LeadershipTransfer, flagLeadershipTransfer)
	case *raft.RequestVoteResponse:
		dst = appendHeader(dst, m.RPCHeader)
		dst = binary.AppendUvarint(dst, m.Term)
		dst = codec.AppendBytes(dst, m.Peers)
		return appendFlag(dst, m.Granted, flagGranted)
	case *raft.RequestPreVoteRequest:
		dst = appendHeader(dst, m.RPCHeader)
		dst = binary.AppendUvarint(dst, m.Term)
		dst = binary.AppendUvarint(dst, m.LastLogIndex)
		return binary.AppendUvarint(dst, m.LastLogTerm)
	case *raft.RequestPreVoteResponse:
		dst = appendHeader(dst, m.RPCHeader)
		dst = binary.AppendUvarint(dst, m.Term)
		return appendFlag(dst, m.Granted, flagGranted)
	case *raft.TimeoutNowRequest:
		return appendHeader(dst, m.RPCHeader)
	case *raft.TimeoutNowResponse:
		return appendHeader(dst, m.RPCHeader)
	case *raft.InstallSnapshotRequest:
		return appendInstallSnapshot(dst, m)
	case *raft.InstallSnapshotResponse:
		dst = appendHeader(dst, m.RPCHeader)
		dst = binary.AppendUvarint(dst, m.Term)
		return appendFlag(dst, m.Success, flagSuccess)
	case *failure:
		return append(dst, m.text...)
	case *nodeBeat:
		return appendBeat(dst, m)
	default:
		panic(fmt.Sprintf("raftnet: no encoding for %T", msg))
	}
}

// decodeMessage decodes the body of a message of kind k into the pointer that Raft expects. Byte
// strings are slices of body.
func decodeMessage(k kind, body []byte) (any, error) {
	r := codec.NewDecoder(body)
	var msg any
	switch k {
	case kindAppendEntries:
		msg = readAppendEntries(r)
	case kindAppendEntriesAnswer:
		m := &raft.AppendEntriesResponse{RPCHeader: readHeader(r), Term: number(r), LastLog: number(r)}
		f := flags(r, flagSuccess|flagNoRetryBackoff)
		m.Success, m.NoRetryBackoff = f&flagSuccess != 0, f&flagNoRetryBackoff != 0
		msg = m
	case kindVote:
		m := &raft.RequestVoteRequest{RPCHeader: readHeader(r), Term: number(r), Candidate: slice(r)}
		m.LastLogIndex, m.LastLogTerm = number(r), number(r)
		m.LeadershipTransfer = flags(r, flagLeadershipTransfer) != 0
		msg = m
	case kindVoteAnswer:
		msg = &raft.RequestVoteResponse{
			RPCHeader: readHeader(r), Term: number(r), Peers: slice(r), Granted: flags(r, flagGranted) != 0,
		}
	case kindPreVote:
		msg = &raft.RequestPreVoteRequest{
			RPCHeader: readHeader(r), Term: number(r), LastLogIndex: number(r), LastLogTerm: number(r),
		}
	case kindPreVoteAnswer:
		msg = &raft.RequestPreVoteResponse{
			RPCHeader: readHeader(r), Term: number(r), Granted: flags(r, flagGranted) != 0,
		}
	case kindTimeoutNow:
		msg = &raft.TimeoutNowRequest{RPCHeader: readHeader(r)}
	case kindTimeoutNowAnswer:
		msg = &raft.TimeoutNowResponse{RPCHeader: readHeader(r)}
	case kindInstallSnapshot:
		msg = readInstallSnapshot(r)
	case kindInstallSnapshotAnswer:
		msg = &raft.InstallSnapshotResponse{
			RPCHeader: readHeader(r), Term: number(r), Success: flags(r, flagSuccess) != 0,
		}
	case kindBeat:
		msg = readBeat(r)
	case kindFailure:
		if len(body) > maxFailureText {
			return nil, fmt.Errorf("error text too long: got %d bytes, want at most %d", len(body), maxFailureText)
		}
		return &failure{text: string(body)}, nil
	default:
		return nil, fmt.Errorf("unknown message kind: got %d", k)
	}
	if err := r.Finish(); err != nil {
		return nil, err
	}
	return msg, nil
}

func appendHeader(dst []byte, h raft.RPCHeader) []byte {
	dst = append(dst, byte(h.ProtocolVersion))
	dst = codec.AppendBytes(dst, h.ID)
	return codec.AppendBytes(dst, h.Addr)
}

func readHeader(r *codec.Decoder) raft.RPCHeader {
	return raft.RPCHeader{ProtocolVersion: raft.ProtocolVersion(r.U8()), ID: slice(r), Addr: slice(r)}
}

func appendAppendEntries(dst []byte, m *raft.AppendEntriesRequest) []byte {
	dst = appendHeader(dst, m.RPCHeader)
	dst = binary.AppendUvarint(dst, m.Term)
	dst = codec.AppendBytes(dst, m.Leader)
	dst = binary.AppendUvarint(dst, m.PrevLogEntry)
	dst = binary.AppendUvarint(dst, m.PrevLogTerm)
	dst = binary.AppendUvarint(dst, m.LeaderCommitIndex)
	dst = binary.AppendUvarint(dst, uint64(len(m.Entries)))
	for _, l := range m.Entries {
		dst = binary.AppendUvarint(dst, l.Index)
		dst = binary.AppendUvarint(dst, l.Term)
		dst = append(dst, byte(l.Type))
		dst = appendFlag(dst, !l.AppendedAt.IsZero(), flagAppendedAt)
		if !l.AppendedAt.IsZero() {
			dst = binary.BigEndian.AppendUint64(dst, uint64(l.AppendedAt.Unix()))
			dst = binary.BigEndian.AppendUint32(dst, uint32(l.AppendedAt.Nanosecond()))
		}
		dst = codec.AppendBytes(dst, l.Data)
		dst = codec.AppendBytes(dst, l.Extensions)
	}
	return dst
}

func readAppendEntries(r *codec.Decoder) *raft.AppendEntriesRequest {
	m := &raft.AppendEntriesRequest{RPCHeader: readHeader(r), Term: number(r), Leader: slice(r)}
	m.PrevLogEntry = number(r)
	m.PrevLogTerm = number(r)
	m.LeaderCommitIndex = number(r)
	n := number(r)
	if n > maxEntries || n > uint64(r.Left()/minEntryBytes) {
		r.Fail("too many entries: got %d in %d bytes, want at most %d", n, r.Left(), maxEntries)
	}
	if n == 0 || r.Err() != nil {
		return m
	}
	logs := make([]raft.Log, n)
	m.Entries = make([]*raft.Log, n)
	for i := range logs {
		readEntry(r, &logs[i])
		m.Entries[i] = &logs[i]
	}
	return m
}

// readEntry refuses entries on which Raft would panic: those of unknown types, and those with
// invalid configurations. It also refuses the two peer-list types that only servers with protocol
// versions below 1 write.
func readEntry(r *codec.Decoder, l *raft.Log) {
	l.Index = number(r)
	l.Term = number(r)
	l.Type = raft.LogType(r.U8())
	if flags(r, flagAppendedAt) != 0 {
		l.AppendedAt = readTime(r)
	}
	l.Data, l.Extensions = slice(r), slice(r)
	switch l.Type {
	case raft.LogCommand, raft.LogNoop, raft.LogBarrier:
	case raft.LogConfiguration:
		if err := checkConfiguration(l.Data); r.Err() == nil && err != nil {
			r.Fail("entry %d: %v", l.Index, err)
		}
	default:
		r.Fail("entry %d: unknown type: got %d", l.Index, byte(l.Type))
	}
}

func readTime(r *codec.Decoder) time.Time {
	sec, nsec := r.U64(), r.U32()
	if nsec >= uint32(time.Second) {
		r.Fail("bad time: got %d ns, want less than a second", nsec)
		return time.Time{}
	}
	t := time.Unix(int64(sec), int64(nsec)).UTC()
	if t.IsZero() {
		r.Fail("bad time: got the zero time, want none")
	}
	return t
}

func appendInstallSnapshot(dst []byte, m *raft.InstallSnapshotRequest) []byte {
	dst = appendHeader(dst, m.RPCHeader)
	dst = append(dst, byte(m.SnapshotVersion))
	dst = binary.AppendUvarint(dst, m.Term)
	dst = codec.AppendBytes(dst, m.Leader)
	dst = binary.AppendUvarint(dst, m.LastLogIndex)
	dst = binary.AppendUvarint(dst, m.LastLogTerm)
	dst = codec.AppendBytes(dst, m.Peers)
	dst = codec.AppendBytes(dst, m.Configuration)
	dst = binary.AppendUvarint(dst, m.ConfigurationIndex)
	return binary.AppendUvarint(dst, uint64(m.Size))
}

// readInstallSnapshot refuses a configuration that Raft cannot decode, and snapshots of version 0,
// whose servers are in Peers. For later versions Raft still fills Peers but does not read it.
func readInstallSnapshot(r *codec.Decoder) *raft.InstallSnapshotRequest {
	m := &raft.InstallSnapshotRequest{RPCHeader: readHeader(r), SnapshotVersion: raft.SnapshotVersion(r.U8())}
	m.Term = number(r)
	m.Leader = slice(r)
	m.LastLogIndex = number(r)
	m.LastLogTerm = number(r)
	m.Peers = slice(r)
	m.Configuration = slice(r)
	m.ConfigurationIndex = number(r)
	size := number(r)
	m.Size = int64(size)
	switch {
	case m.SnapshotVersion == 0:
		r.Fail("unknown snapshot version: got 0, want at least 1")
	case size > math.MaxInt64:
		r.Fail("bad snapshot size: got %d, want at most %d", size, int64(math.MaxInt64))
	}
	if r.Err() == nil {
		if err := checkConfiguration(m.Configuration); err != nil {
			r.Fail("snapshot at %d: %v", m.LastLogIndex, err)
		}
	}
	return m
}

// checkConfiguration decodes a configuration before Raft does, because raft.DecodeConfiguration
// panics on invalid bytes, which would end the process there. This is the only recover in the
// package.
func checkConfiguration(data []byte) (err error) {
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("bad configuration: %v", p)
		}
	}()
	raft.DecodeConfiguration(data)
	return nil
}

func entriesSize(entries []*raft.Log) int {
	size := 0
	for _, l := range entries {
		size += entryOverhead + len(l.Data) + len(l.Extensions)
	}
	return size
}

// payloadSize returns the size of the data and extensions of entries.
func payloadSize(entries []*raft.Log) int { return entriesSize(entries) - len(entries)*entryOverhead }

// fitting returns how many of the entries one message carries: as many as fit into maxBytes,
// but at least one.
func fitting(entries []*raft.Log, maxBytes int) int {
	size := 0
	for i, l := range entries {
		size += len(l.Data) + len(l.Extensions)
		if size > maxBytes && i > 0 {
			return i
		}
	}
	return len(entries)
}
