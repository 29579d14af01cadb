package httpapi_test

import (
	"context"
	"encoding/json"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/manykv/manykv/coordinator"
	httpapi "github.com/manykv/manykv/gateway/http"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/internal/testkit/virtual"
	"github.com/manykv/manykv/kv"
)

func TestPreviews(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		s, b := withBucket(t)
		long := "a" + strings.Repeat("€", 100) // byte 120 is inside a character
		for _, c := range []struct{ pair, want string }{
			{`"value":"<b>\n"`, `"size":4,"start":{"text":"<b>\n"}`},
			{`"value":""`, `"size":0,"start":{}`},
			{`"value":"` + long + `"`, `"size":301,"start":{"text":"` + long[:118] + `","truncated":true}`},
			{`"value":"` + strings.Repeat("x", 120) + `"`, `"size":120,"start":{"text":"` + strings.Repeat("x", 120) + `"}`},
			{`"value_base64":"AAAAAQ=="`, `"size":4,"start":{"hex":"00000001"}`},
			{`"value_base64":"` + strings.Repeat("gICA", 50) + `"`, `"size":150,"start":{"hex":"` + strings.Repeat("80", 24) + `","truncated":true}`},
			{`"fields":{"name":"Ada"}`, `"size":23,"field_count":1,"first_fields":[{"name":{"text":"name"},"value":{"text":"Ada"}}]`},
			{`"fields_base64":{"/w==":""}`, `"size":17,"field_count":1,"first_fields":[{"name":{"hex":"ff"},"value":{}}]`},
		} {
			s.expect("POST", b+":set-many", `{"key":"k",`+c.pair+`}`, 200, `{"applied":1}`+"\n")
			s.expect("POST", b+":preview", `["missing","k"]`, 200, "[null,\n"+`{"key":"k",`+c.want+"}]\n")
		}
		s.expect("POST", b+":preview", `[]`, 200, "[]\n")

		s.expect("POST", b+":set-many", `{"key":"h","fields":{"a":"","b":"","c":"","d":"","e":"","f":"","g":""}}`, 200, `{"applied":1}`+"\n", "Manykv-TTL: 1000")
		text := s.ask("POST", b+":preview", `["h"]`).body
		var got []httpapi.Preview
		testkit.Must(t, json.Unmarshal([]byte(text), &got))
		if p := got[0]; p.FieldCount != 7 || len(p.Fields) != 6 || p.TTL < 700 || p.TTL > 1000 {
			t.Errorf("got %s, want 6 of 7 fields, and a TTL of up to 1000 s", text)
		}
		s.expect("POST", b+":set-many", text, 400, "value") // a preview must never replace its value
	})
}

// largeValues has a value of the maximum size for every key, and records the most keys in one read.
type largeValues struct {
	httpapi.Reads
	value   []byte
	maxKeys *int
}

func (l largeValues) States(_ context.Context, _ uint64, keys []string, _ coordinator.Detail, _ *coordinator.Buffers) ([]coordinator.KeyState, error) {
	*l.maxKeys = max(*l.maxKeys, len(keys))
	return slices.Repeat([]coordinator.KeyState{{Value: l.value, Version: 1}}, len(keys)), nil
}

func TestPreviewsHoldFewValuesAtOnce(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		cfg, maxKeys := apiOf(t), 0
		reads := largeValues{value: slices.Repeat([]byte{0xff}, kv.MaxValueBytes), maxKeys: &maxKeys}
		cfg.Store.Reading = func(kv.Level, func(time.Duration)) httpapi.Reads { return reads }
		var keys []string
		var got, want []httpapi.Preview
		for i := range 101 {
			keys = append(keys, fmt.Sprint("k", i))
			want = append(want, httpapi.Preview{Key: keys[i], Size: 8 << 20, Start: &httpapi.Excerpt{Hex: strings.Repeat("ff", 24), Truncated: true}})
		}
		text := serve(t, cfg).ask("POST", "/v1/buckets/tagged:preview", strings.Join(keys, "\n")).body
		testkit.Must(t, json.Unmarshal([]byte(text), &got))
		if !reflect.DeepEqual(got, want) || maxKeys != 4 {
			t.Errorf("got %.300s from reads of up to %d keys, want 101 previews from reads of 4", text, maxKeys)
		}
	})
}
