package wire

import (
	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/kv"
)

// AuditOp is the operation of an audit request.
type AuditOp uint8

// The audit operations. The numbers are part of the protocol.
const (
	AuditRecent AuditOp = 1 // return the node's latest lines, as JSON of []kv.Action

	// These report an action that consists of ordinary calls, so that no node can recognise it. The answer is empty.

	AuditDeletePrefix AuditOp = 2
	AuditDeleteRange  AuditOp = 3
	AuditRestore      AuditOp = 4
)

// MaxAuditDetail limits the detail of a report, in bytes.
const MaxAuditDetail = 1 << 10

// An AuditRequest goes to any node, which takes the user and the address from the connection:
//
//	version u8 · op u8 · bucket string · detail string · ended u8 · code u8
type AuditRequest struct {
	Op     AuditOp
	Bucket string // kv.AllBuckets for the restore of a whole backup
	Detail string
	Ended  bool    // otherwise the action is about to begin
	Code   kv.Code // how it has ended
}

// DecodeAuditRequest reads an audit request.
func DecodeAuditRequest(b []byte) (AuditRequest, error) {
	d := NewDecoder(b)
	r := AuditRequest{Op: AuditOp(d.U8())}
	bucket, detail := d.Bytes(), d.Bytes()
	r.Ended, r.Code = d.Bool(), kv.Code(d.U8())
	switch {
	case r.Op < AuditRecent || r.Op > AuditRestore:
		d.Fail("audit operation %d", r.Op)
	case max(len(bucket), len(detail)) > MaxAuditDetail:
		d.Fail("a bucket name of %d bytes and a detail of %d, at most %d are allowed", len(bucket), len(detail), MaxAuditDetail)
	default:
		r.Bucket, r.Detail = string(bucket), string(detail)
	}
	return r, finishWithExtensions(d)
}

// Append appends the request's encoding.
func (r AuditRequest) Append(dst []byte) []byte {
	dst = codec.AppendString(codec.AppendString(append(dst, Version, byte(r.Op)), r.Bucket), r.Detail)
	return append(codec.AppendBool(dst, r.Ended), byte(r.Code))
}

// LeadingVerdict reads only the verdict of an answer about buckets, nodes, splits, users or backups.
func LeadingVerdict(answer []byte) (Verdict, error) {
	d := NewDecoder(answer)
	v := decodeMetaVerdict(d)
	return v, d.Err()
}
