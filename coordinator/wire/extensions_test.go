package wire

import (
	"errors"
	"reflect"
	"slices"
	"testing"

	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/kv"
)

// checkExtensions decodes a message with extensions. absent is the encoding of an optional last field that it lacks.
func checkExtensions[T interface{ Append([]byte) []byte }](t *testing.T, want T, absent string, decode func([]byte) (T, error)) {
	t.Helper()
	extended := func(block string) []byte { return slices.Concat(want.Append(nil), golden(t, absent+block)) }
	if got, err := decode(extended("01 02 6869 8101 00")); err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("with two optional extensions: got %+v, %v, want %+v", got, err, want)
	}
	for name, block := range map[string]string{"a required extension": "01 00 02 00", "a cut one": "01 02 68", "only a tag": "01"} {
		if _, err := decode(extended(block)); !errors.Is(err, codec.ErrMalformed) {
			t.Errorf("%T with %s: got %v, want %v", want, name, err, codec.ErrMalformed)
		}
	}
}

func TestAdministrativeMessagesMayHaveExtensions(t *testing.T) {
	const zeros = "0000000000000000 "
	checkExtensions(t, BucketRequest{Op: BucketCreate, Name: "a"}, zeros, DecodeBucketRequest)
	checkExtensions(t, BucketRequest{Op: BucketReplace, Name: "a", Source: "b", Token: 7}, "", DecodeBucketRequest)
	checkExtensions(t, BucketRequest{Op: BucketReplace, Name: "a", Source: "b", Kept: 1001}, "", DecodeBucketRequest)
	checkExtensions(t, BucketAnswer{ID: 1}, "00 "+zeros, DecodeBucketAnswer)
	checkExtensions(t, BucketAnswer{ID: 1, Origin: 2}, "", DecodeBucketAnswer)
	checkExtensions(t, BucketAnswer{Sizes: []kv.BucketSize{{Name: "a", Keys: 1}}}, "", DecodeBucketAnswer)
	checkExtensions(t, NodeRequest{Op: NodeReplicas, Replicas: 5}, "", DecodeNodeRequest)
	checkExtensions(t, NodeAnswer{}, "", DecodeNodeAnswer)
	checkExtensions(t, SplitAnswer{Child: 3}, "", DecodeSplitAnswer)
	checkExtensions(t, UserRequest{Op: UserList}, "", DecodeUserRequest)
	checkExtensions(t, UserAnswer{Secret: "s"}, "", DecodeUserAnswer)
	checkExtensions(t, TopRequest{Rows: 3}, "", DecodeTopRequest)
	checkExtensions(t, AuditRequest{Op: AuditRestore, Bucket: "a"}, "", DecodeAuditRequest)
	checkExtensions(t, HashAtRequest{Shard: 1, Index: 2}, "", DecodeHashAtRequest)
	checkExtensions(t, HashAtAnswer{Missed: true}, "", DecodeHashAtAnswer)
}
