package transfer

import (
	"bytes"
	"fmt"
	"maps"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/manykv/manykv/cmd/internal/transfer/transfertest"
	"github.com/manykv/manykv/internal/records"
	"github.com/manykv/manykv/kv"
)

// withHashes returns a bucket with two hashes, and a string with the bytes of one.
func withHashes() *transfertest.Memory {
	m := transfertest.New()
	m.Values["text"] = kv.AppendHash(nil, []kv.Field{{Name: []byte("z"), Value: []byte("1")}, {Name: []byte("a")}})
	m.Values["binary"] = kv.AppendHash(nil, []kv.Field{{Name: []byte("\xff"), Value: []byte("\x00")}})
	m.Values["string"] = m.Values["text"]
	m.Types["text"] = kv.TypeHash
	m.Types["binary"] = kv.TypeHash
	m.Types["string"] = kv.TypeString
	return m
}

func TestExportsAndCopiesKeepHashes(t *testing.T) {
	for _, ttl := range []time.Duration{0, time.Hour} {
		from := withHashes()
		imported := transfertest.New()
		copied := transfertest.New()
		from.TTL["binary"] = ttl
		var file bytes.Buffer
		if _, _, err := (Config{}).Export(t.Context(), from, &file, 0); err != nil {
			t.Fatal(err)
		}
		if _, err := (Config{}).SetAll(t.Context(), imported, defaults.ReadPairs(&file, records.Options{})); err != nil {
			t.Fatal(err)
		}
		if _, err := (Config{}).Copy(t.Context(), from, copied); err != nil {
			t.Fatal(err)
		}
		for _, to := range []*transfertest.Memory{imported, copied} {
			if !maps.EqualFunc(to.Values, from.Values, bytes.Equal) || !maps.Equal(to.Types, from.Types) || (ttl != 0) != about(to.TTL["binary"], time.Hour) {
				t.Errorf("got %q, %v, %v, want %q, %v, %v", to.Values, to.Types, to.TTL, from.Values, from.Types, from.TTL)
			}
		}
	}
}

func TestAComparisonTellsHashesFromStrings(t *testing.T) {
	dir := t.TempDir()
	const fields = `"fields":{"z":"1","a":""}}`
	writeFile(t, dir, "pairs", []byte(`{"key":"text",`+fields+`{"key":"string",`+fields))
	sum, err := Config{}.VerifyFile(t.Context(), filepath.Join(dir, "pairs"), withHashes())
	if err != nil || sum.Differing.Count != 1 || !strings.Contains(fmt.Sprint(sum.Differing), "the file has a hash, the bucket a string") {
		t.Errorf("got %+v, %v, want that the string differs", sum, err)
	}
}

func TestADirectoryTakesNoHashes(t *testing.T) {
	sum, err := Config{}.ExportDir(t.Context(), withHashes(), t.TempDir())
	if err != nil || sum.Files != 1 || sum.Failure() == nil || strings.Count(sum.Remarks(), "a hash, which a directory cannot store") != 2 {
		t.Errorf("got %+v, %v, want one file and two skipped hashes", sum, err)
	}
}
