package wire

import (
	"bytes"
	"reflect"
	"slices"
	"testing"

	"github.com/manykv/manykv/kv"
)

// seed adds the golden bytes and some of their neighbours.
func seed(f *testing.F) {
	for _, m := range messages(f) {
		b := golden(f, m.bytes)
		f.Add(b)
		f.Add(b[:len(b)/2])
		f.Add(append(slices.Clone(b), b...))
		f.Add(append(slices.Clone(b), golden(f, goldenTrace)...))
		b[len(b)/3] ^= 0xff
		f.Add(b)
	}
	f.Add([]byte{})
	f.Add(BucketRequest{Op: BucketOrder, Name: "a", ID: WithOrder}.Append(nil))
	f.Add((&BackupAnswer{Buckets: []StoredBucket{{Name: "a", ID: 1}, {Name: "b", ID: 2, Ordered: true}}}).Append(nil))
	f.Add((&BackupAnswer{Buckets: []StoredBucket{{Name: "a", ID: 1}, {Name: "b", ID: 2, Quota: 5}}}).Append(nil))
	f.Add(golden(f, "01 00 00 01 0000000000000005 02 7676 00"))
	f.Add(golden(f, "01 00 00 02 01 61 00 0000000000000102"))
	f.Add(golden(f, "01 08 02 6869 02 02 01 0000000000000000"))
	f.Add(golden(f, "01 01 0000000000000007 ffffffffffffffffff01"))
}

// readsAgain fails the test unless the result of decoding b stays the same after encoding and
// decoding it again.
func readsAgain[T any](t *testing.T, b []byte, decode func([]byte) (T, error), encode func(T) []byte) {
	t.Helper()
	v, err := decode(b)
	if err != nil {
		return
	}
	if again, err := decode(encode(v)); err != nil || !reflect.DeepEqual(again, v) {
		t.Errorf("%+v reads again as %+v, %v", v, again, err)
	}
}

// A decoded request can be encoded, and decodes to the same request again.
func FuzzRequest(f *testing.F) {
	seed(f)
	f.Fuzz(func(t *testing.T, b []byte) {
		readsAgain(t, b, DecodeRequest, func(q *Request) []byte { return q.Append(nil) })
	})
}

func FuzzAnswer(f *testing.F) {
	seed(f)
	f.Fuzz(func(t *testing.T, b []byte) {
		a, err := DecodeAnswer(b)
		if err != nil {
			return
		}
		for i := range a.Parts {
			if page, err := ReadPage(&a.Parts[i], Filter{Count: true, Expiring: true}); err == nil && (len(page.Keys) > len(a.Parts[i].Items) || page.Count < 0) {
				t.Errorf("%d keys in %d bytes, %d counted", len(page.Keys), len(a.Parts[i].Items), page.Count)
			}
			items := ReadItems(&a.Parts[i])
			if items.Count() > len(a.Parts[i].Items) {
				t.Errorf("%d items in %d bytes", items.Count(), len(a.Parts[i].Items))
			}
			for range items.Count() {
				items.Next()
			}
			if items.Finish() != nil || items.Count() == 0 {
				return // only the caller that requested the items can interpret them
			}
		}
		if again, err := DecodeAnswer(writeAnswer(a)); err != nil || !reflect.DeepEqual(again, a) {
			t.Errorf("%+v reads again as %+v, %v", a, again, err)
		}
	})
}

func FuzzBucketRequest(f *testing.F) {
	seed(f)
	f.Fuzz(func(t *testing.T, b []byte) {
		readsAgain(t, b, DecodeBucketRequest, func(r BucketRequest) []byte { return r.Append(nil) })
	})
}

func FuzzBucketAnswer(f *testing.F) {
	f.Add(BucketAnswer{Sizes: []kv.BucketSize{{Name: "a", Keys: 1, Bytes: 2, Estimated: true, Quota: 3}}}.Append(nil))
	seed(f)
	f.Fuzz(func(t *testing.T, b []byte) {
		readsAgain(t, b, DecodeBucketAnswer, func(a BucketAnswer) []byte { return a.Append(nil) })
	})
}

func FuzzBatchRequest(f *testing.F) {
	seed(f)
	f.Fuzz(func(t *testing.T, b []byte) {
		readsAgain(t, b, DecodeBatchRequest, func(r *BatchRequest) []byte { return r.Append(nil) })
	})
}

func FuzzNodeRequest(f *testing.F) {
	seed(f)
	f.Fuzz(func(t *testing.T, b []byte) {
		readsAgain(t, b, DecodeNodeRequest, func(r NodeRequest) []byte { return r.Append(nil) })
	})
}

func FuzzNodeAnswer(f *testing.F) {
	seed(f)
	f.Fuzz(func(t *testing.T, b []byte) {
		readsAgain(t, b, DecodeSplitAnswer, func(a SplitAnswer) []byte { return a.Append(nil) })
		readsAgain(t, b, DecodeNodeAnswer, func(a NodeAnswer) []byte { return a.Append(nil) })
	})
}

func FuzzUsers(f *testing.F) {
	seed(f)
	f.Fuzz(func(t *testing.T, b []byte) {
		readsAgain(t, b, DecodeUserRequest, func(r UserRequest) []byte { return r.Append(nil) })
		readsAgain(t, b, DecodeUserAnswer, func(a UserAnswer) []byte { return a.Append(nil) })
	})
}

func FuzzAudit(f *testing.F) {
	seed(f)
	f.Add(golden(f, "01 02 01 61 02 6869 01 07"))
	f.Fuzz(func(t *testing.T, b []byte) {
		readsAgain(t, b, DecodeAuditRequest, func(r AuditRequest) []byte { return r.Append(nil) })
	})
}

func FuzzHash(f *testing.F) {
	seed(f)
	f.Fuzz(func(t *testing.T, b []byte) {
		if s, err := DecodeShardRequest(b); err == nil && !bytes.HasPrefix(b, AppendShardRequest(nil, s)) {
			t.Errorf("%x reads as shard %d", b, s)
		}
		if a, err := DecodeHashAnswer(b); err == nil && !bytes.HasPrefix(b, a.Append(nil)) {
			t.Errorf("%x reads as %+v", b, a)
		}
	})
}

// A decoded watch can be encoded, and decodes to the same watch again.
func FuzzWatch(f *testing.F) {
	seed(f)
	f.Fuzz(func(t *testing.T, b []byte) {
		readsAgain(t, b, DecodeWatchRequest, func(q *WatchRequest) []byte { return q.Append(nil) })
		if a, err := DecodeWatchAnswer(b); err == nil {
			if again, err := DecodeWatchAnswer(AppendWatchAnswer(nil, a)); err != nil || !reflect.DeepEqual(again, a) {
				t.Errorf("%+v reads again as %+v, %v", a, again, err)
			}
		}
	})
}

// The same for a backup.
func FuzzBackup(f *testing.F) {
	seed(f)
	f.Fuzz(func(t *testing.T, b []byte) {
		readsAgain(t, b, DecodeBackupRequest, func(q *BackupRequest) []byte { return q.Append(nil) })
		a, err := DecodeBackupAnswer(b)
		if err != nil {
			return
		}
		if again, err := DecodeBackupAnswer(a.Append(nil)); err != nil || !reflect.DeepEqual(again, a) {
			t.Errorf("%+v reads again as %+v, %v", a, again, err)
		}
		pairs, err := ScannedPairs(a.Pairs)
		if err != nil {
			return
		}
		var written []byte
		for i := range pairs {
			written = pairs[i].Append(written)
		}
		if again, err := ScannedPairs(written); err != nil || !reflect.DeepEqual(again, pairs) {
			t.Errorf("%+v reads again as %+v, %v", pairs, again, err)
		}
	})
}
