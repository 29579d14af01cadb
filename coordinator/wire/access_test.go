package wire

import (
	"bytes"
	"slices"
	"testing"

	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/kv"
)

func TestAccessChecksAcceptEveryFlag(t *testing.T) {
	for _, q := range []Request{{AnyReplica: true}, {KnowsSplits: true}, {Positions: true}, {Nearby: true}} {
		q.Op, q.Bucket = OpGet, 7
		_, buckets, err := RequestBuckets(nil, MethodParts, q.Append(nil))
		if err != nil || !slices.Equal(buckets, []uint64{7}) {
			t.Errorf("%+v: got buckets %v, %v; want 7", q, buckets, err)
		}
	}
}

func TestClientsCannotSendReceipts(t *testing.T) {
	command := codec.WithReceipt(codec.AppendIncrement(nil, codec.Origin{Client: 1, Seq: 1}, 7, "k", 1), new(codec.Receipt))
	q := Request{Op: OpIncrement, Parts: []Part{{Shard: 1, Commands: [][]byte{command}}}}
	if _, _, err := RequestBuckets(nil, MethodParts, q.Append(nil)); err == nil {
		t.Error("the access check has accepted a receipt")
	}
}

// FuzzTouched: access checks must see every bucket that a request can reach.
func FuzzTouched(f *testing.F) {
	for _, m := range messages(f) {
		for method := range byte(MethodCount) {
			f.Add(method, golden(f, m.bytes))
		}
	}
	set := func(bucket uint64) []byte { return codec.AppendSet(nil, codec.Origin{}, bucket, nil) }
	two := Request{Epoch: 1, Op: OpSet, Bucket: 7, Parts: []Part{{Shard: 1, Commands: [][]byte{set(1), set(2)}}, {Shard: 2, Commands: [][]byte{set(1), nil, set(3)}}}}
	f.Add(byte(MethodParts), two.Append(nil))
	get := &Request{Epoch: 1, Op: OpGet, Bucket: 7, Parts: []Part{{Shard: 1, Keys: []string{"a"}}}}
	f.Add(byte(MethodRead), AppendRead(kv.Stale, MethodParts, get.Append(nil)))
	f.Add(byte(MethodList), (&FilteredRequest{Method: MethodBatch, Inner: (&BatchRequest{Op: OpList, Bucket: 7}).Append(nil)}).Append(nil))
	f.Fuzz(func(t *testing.T, method byte, request []byte) {
		op, seen, err := RequestBuckets(nil, method, request)
		inner, body, wrapped := unwrap(method, request)
		if wrapped != nil {
			if err == nil {
				t.Errorf("method %d: %x touches %v", method, request, seen)
			}
			return
		}
		var reached []uint64
		var served Op
		says := true // a refusal, unless there is no part to refuse
		if inner == MethodBatch {
			r, malformed := DecodeBatchRequest(body)
			if malformed != nil {
				return
			}
			served, reached = r.Op, []uint64{r.Bucket}
		} else {
			q, malformed := DecodeRequest(body)
			if malformed != nil {
				return
			}
			says = len(q.Parts) > 0
			served = q.Op
			if served.Reads() {
				reached = []uint64{q.Bucket}
			}
			for i := range q.Parts {
				for _, c := range q.Parts[i].Commands {
					if w, err := codec.CheckWrite((kv.Limits{}).WithDefaults(), c); err == nil {
						reached = append(reached, w.Bucket)
					}
				}
			}
		}
		if err != nil || op != served {
			t.Fatalf("method %d: %x touches something by %s, %v, want %s", method, request, op, err, served)
		}
		for _, bucket := range reached {
			if !slices.Contains(seen, bucket) {
				t.Errorf("method %d: %x touches %v, want bucket %d, too", method, request, seen, bucket)
			}
		}
		if answer, err := Refuse(method, request, kv.ErrAccessDenied); err != nil || bytes.Contains(answer, []byte(kv.ErrAccessDenied.Error())) != says {
			t.Errorf("refused as %x, %v", answer, err)
		}
	})
}
